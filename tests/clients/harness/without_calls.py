"""Runs a program for which some system calls fail, as in a sandbox: without_calls.py ERRNO CALL,CALL PROGRAM..."""

import ctypes
import errno
import os
import sys

ALLOW = 0x7FFF_0000
FAIL = 0x0005_0000

error, calls, *command = sys.argv[1:]
seccomp = ctypes.CDLL("libseccomp.so.2")
seccomp.seccomp_init.restype = ctypes.c_void_p
rules = ctypes.c_void_p(seccomp.seccomp_init(ALLOW))
for call in calls.split(","):
    number = seccomp.seccomp_syscall_resolve_name(call.encode())
    assert seccomp.seccomp_rule_add(rules, FAIL | getattr(errno, error), number, 0) == 0, call
assert seccomp.seccomp_load(rules) == 0
os.execv(command[0], command)
