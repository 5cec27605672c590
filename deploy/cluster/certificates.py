"""Certificates for a cluster on loopback and for tests: an authority of its own, and whom it signs."""

import os
import subprocess

KEY = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
RSA_KEY = ["-newkey", "rsa:2048", "-nodes"]


def _openssl(*words):
    done = subprocess.run(["openssl", *words], capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise OSError(f"openssl {words[0]}: {done.stderr.strip()}")


class Authority:
    """Its files are in `folder`: ca.pem and ca.key, and NAME.pem and NAME.key of each that it signed."""

    def __init__(self, folder, rsa=False, mutual=True):
        """New keys are ECDSA P-256, or RSA-2048 with `rsa`. Unless `mutual`, clients show no certificate."""
        self.folder, self.mutual = folder, mutual
        self._key = RSA_KEY if rsa else KEY
        os.makedirs(folder, mode=0o700, exist_ok=True)
        if not os.path.exists(self.path("ca.pem")):
            _openssl("req", "-x509", *self._key, "-days", "3650", "-subj", "/CN=coppice local authority",
                     "-keyout", self.path("ca.key"), "-out", self.path("ca.pem"))

    def path(self, name):
        return os.path.join(self.folder, name)

    def certify(self, name, days=3650, address="127.0.0.1"):
        """The files of NAME's certificate and key, valid for localhost and `address`; made if they are not there."""
        certificate, key = self.path(f"{name}.pem"), self.path(f"{name}.key")
        if not os.path.exists(certificate):
            _openssl("req", "-x509", *self._key, "-days", str(days), "-subj", f"/CN={name}",
                     "-CA", self.path("ca.pem"), "-CAkey", self.path("ca.key"),
                     "-addext", f"subjectAltName=IP:{address},DNS:localhost",
                     "-addext", "basicConstraints=critical,CA:FALSE",
                     "-keyout", key, "-out", certificate)
        return certificate, key

    def client_flags(self, name="client"):
        """etcdctl's, coppicectl's and the load generator's."""
        if not self.mutual:
            return [f"--cacert={self.path('ca.pem')}"]
        certificate, key = self.certify(name)
        return [f"--cacert={self.path('ca.pem')}", f"--cert={certificate}", f"--key={key}"]
