{{/* Secrets for a CA and the certificates that it signs. An installed certificate is kept unless its CA, names or
lifetime have changed. Takes (list $ SUFFIX LEAVES), where LEAVES maps a Secret's suffix to the certificate's
commonName, names and addresses. */}}
{{- define "coppice.certificates" -}}
{{- $ := first . }}{{ $name := include "coppice.name" $ }}{{ $days := int $.Values.tls.validDays }}
{{- $ca := dict }}
{{- with lookup "v1" "Secret" $.Release.Namespace (print $name (index . 1)) }}
{{- $ca = buildCustomCert (get .data "tls.crt") (get .data "tls.key") }}
{{- else }}
{{- $ca = genCAWithKey (print $name (index . 1)) 3650 (genPrivateKey "ecdsa") }}
{{- end }}
---
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata: {{- include "coppice.metadata" (list $ "secret" (index . 1)) | nindent 2 }}
data:
  tls.crt: {{ b64enc $ca.Cert }}
  tls.key: {{ b64enc $ca.Key }}
{{- range $suffix, $leaf := last . }}
{{- $request := list $leaf $days $ca.Cert | toJson | sha256sum }}
{{- $live := lookup "v1" "Secret" $.Release.Namespace (print $name $suffix) }}
---
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata: {{- include "coppice.metadata" (list $ "secret" $suffix) | nindent 2 }}
  annotations:
    coppice/request: {{ quote $request }}
data:
  ca.crt: {{ b64enc $ca.Cert }}
  {{- if eq (dig "metadata" "annotations" "coppice/request" "" $live) $request }}
  tls.crt: {{ get $live.data "tls.crt" }}
  tls.key: {{ get $live.data "tls.key" }}
  {{- else }}
  {{- $issued := genSignedCertWithKey $leaf.commonName $leaf.addresses $leaf.names $days $ca (genPrivateKey "ecdsa") }}
  tls.crt: {{ b64enc $issued.Cert }}
  tls.key: {{ include "coppice.pkcs8" $issued.Key | b64enc }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Converts a P-256 key from SEC1, which Helm generates and Netty cannot read, to PKCS#8 (RFC 5208). All such keys have
the same length, so PKCS#8 is a constant header followed by the SEC1 structure. Takes and returns PEM. */}}
{{- define "coppice.pkcs8" -}}
{{- $sec1 := regexReplaceAll "-----[A-Z ]+-----|\\s" . "" | b64dec }}
{{- if ne (len $sec1) 121 }}{{ fail "this Helm does not generate P-256 keys in SEC1 format: supply your own TLS Secrets" }}{{ end }}
{{- $der := print (b64dec "MIGTAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBHk=") $sec1 -}}
-----BEGIN PRIVATE KEY-----
{{ regexFindAll ".{1,64}" (b64enc $der) -1 | join "\n" }}
-----END PRIVATE KEY-----
{{ end }}
