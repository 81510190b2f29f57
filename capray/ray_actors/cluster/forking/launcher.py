"""The script that the raylet runs instead of Ray's `default_worker.py`.

The launcher stays alive for as long as its forked worker, because the raylet stops a worker by
killing the process that it has started. It imports little, and nothing of capray or Ray, because
starting Python is a large part of what a forked worker costs.
"""

import _socket  # The modules `socket` and `signal` would take 7 ms to import.
import ctypes
import marshal
import os
import struct
import sys

SOCKET_VARIABLE = "CAPRAY_FORK_SERVER_SOCKET"
SCRIPT_VARIABLE = "CAPRAY_RAY_WORKER_SCRIPT"
# With -S, Python skips its search for installed packages, which takes half of its start-up time.
# With -P, the script's folder cannot hide a module. The flag -I would also ignore PYTHONHOME, which
# a Python may need.
BARE_PYTHON_FLAG = "-SP"
SIGKILL = 9
PR_SET_PDEATHSIG = 1  # The option of prctl(2) that sends a process a signal when its parent dies.
CREDENTIALS = struct.Struct("iII")  # The process, user and group at the other end of a socket.


def die_with_parent() -> None:
    """Let Linux kill this process when its parent ends."""
    if sys.platform == "linux":
        ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, SIGKILL)


def die_when_pipe_closes(read_end: int) -> None:
    """Let Linux kill this process when the pipe's other end closes, whatever the process is doing.

    Unlike `die_with_parent`, this does not depend on the thread that has started the process.
    """
    if sys.platform == "linux":
        import fcntl

        fcntl.fcntl(read_end, fcntl.F_SETOWN, os.getpid())
        fcntl.fcntl(read_end, fcntl.F_SETSIG, SIGKILL)
        fcntl.fcntl(read_end, fcntl.F_SETFL, os.O_ASYNC)


def run_forked_worker() -> bool:
    """Ask the fork server for a worker, and stay alive until that worker ends.

    Returns False if no forked worker has connected to Ray. The caller then starts a worker in Ray's
    usual way.
    """
    if sys.platform != "linux":
        raise NotImplementedError("Only Linux forks workers")
    server = _socket.socket(_socket.AF_UNIX)
    try:
        server.connect(os.environ[SOCKET_VARIABLE])
        # Every user may write to Ray's folder, so another user could replace the socket.
        peer = server.getsockopt(_socket.SOL_SOCKET, _socket.SO_PEERCRED, CREDENTIALS.size)
        if CREDENTIALS.unpack(peer)[1] != os.geteuid():
            return False
        lifeline, own_end = os.pipe()  # The worker dies when `own_end` closes.
        descriptors = struct.pack("4i", 0, 1, 2, lifeline)
        server.sendmsg([b"."], [(_socket.SOL_SOCKET, _socket.SCM_RIGHTS, descriptors)])
        request = os.getpid(), sys.executable, sys.argv[1:], dict(os.environ)
        server.sendall(marshal.dumps(request))
        if not server.recv(1):
            return False
        die_with_parent()
        # A second byte says that the worker has connected to Ray. If a version of Ray does not
        # survive the fork, the raylet would otherwise start failing workers forever.
        if not server.recv(1):
            return False
    except OSError:
        return False
    # The worker sends nothing more, and its end closes the connection. Waiting for that in
    # `cat` instead of Python saves 6 MB for each worker.
    os.set_inheritable(own_end, True)
    os.dup2(server.fileno(), 0)
    try:
        os.execv("/bin/cat", ["cat"])
    except OSError:
        server.recv(1)
    return True


if __name__ == "__main__" and not run_forked_worker():
    interpreter = [word for word in sys.orig_argv[: -len(sys.argv)] if word != BARE_PYTHON_FLAG]
    os.execv(sys.executable, [*interpreter, os.environ[SCRIPT_VARIABLE], *sys.argv[1:]])
