"""Delays the fsync and fdatasync calls of any program, with seccomp_unotify(2). Needs Linux 5.19, and no privileges."""

import concurrent.futures
import contextlib
import ctypes
import fcntl
import os
import platform
import select
import struct
import threading
import time

from harness import Skip

SYSCALLS = {"x86_64": (317, 74, 75), "aarch64": (277, 82, 83)}  # seccomp, fsync, fdatasync
PR_SET_NO_NEW_PRIVS, SET_MODE_FILTER = 38, 1
NEW_LISTENER, WAIT_KILLABLE_RECV = 1 << 3, 1 << 5  # the second keeps signals from interrupting a sync
BPF_LOAD, BPF_JEQ, BPF_RETURN = 0x20, 0x15, 0x06
RET_ALLOW, RET_USER_NOTIF = 0x7fff0000, 0x7fc00000
NOTIF_RECV, NOTIF_SEND, NOTIF_BYTES, FLAG_CONTINUE = 0xc0502100, 0xc0182101, 80, 1


def install_filter():
    """Returns the descriptor that reports the syncs of the calling thread and its future children."""
    if platform.machine() not in SYSCALLS:
        raise Skip(f"the system call numbers of {platform.machine()} are unknown")
    seccomp, fsync, fdatasync = SYSCALLS[platform.machine()]
    steps = [(BPF_LOAD, 0, 0, 0), (BPF_JEQ, 2, 0, fsync), (BPF_JEQ, 1, 0, fdatasync),
             (BPF_RETURN, 0, 0, RET_ALLOW), (BPF_RETURN, 0, 0, RET_USER_NOTIF)]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
    libc = ctypes.CDLL(None, use_errno=True)
    libc.prctl(PR_SET_NO_NEW_PRIVS, *map(ctypes.c_ulong, (1, 0, 0, 0)))
    listener = libc.syscall(seccomp, SET_MODE_FILTER, NEW_LISTENER | WAIT_KILLABLE_RECV,
                            struct.pack("HP", len(steps), ctypes.addressof(code)))
    if listener < 0:
        raise Skip(f"cannot delay syncs with seccomp: {os.strerror(ctypes.get_errno())}")
    return listener


class SyncDelay:
    """SyncDelay holds each sync of the processes that run() starts for `seconds`. Its threads last until exit."""

    def __init__(self):
        self.seconds = 0  # a change also applies to the syncs that are being held
        self.delayed = 0
        self._filtered_thread = concurrent.futures.ThreadPoolExecutor(1)
        self._listener = self.run(install_filter)
        threading.Thread(target=self._serve, daemon=True).start()

    def run(self, function, *args):
        return self._filtered_thread.submit(function, *args).result()

    def _serve(self):
        held = []
        while True:
            with contextlib.suppress(FileNotFoundError, InterruptedError):  # the caller got a signal
                if select.select([self._listener], [], [], 0.02 if held else None)[0]:
                    held.append((time.monotonic(), fcntl.ioctl(self._listener, NOTIF_RECV, bytes(NOTIF_BYTES))[:8]))
                    self.delayed += self.seconds > 0
                while held and time.monotonic() - held[0][0] >= self.seconds:
                    fcntl.ioctl(self._listener, NOTIF_SEND, struct.pack("8sqiI", held.pop(0)[1], 0, 0, FLAG_CONTINUE))
