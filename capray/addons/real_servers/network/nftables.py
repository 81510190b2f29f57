"""Run nftables commands through libnftables, the library behind the program `nft`.

Starting and ending that program takes tens of milliseconds, by which a partition would begin and
heal late. The library keeps one connection to the kernel open instead. See libnftables(3).
"""

import ctypes


class Nftables:
    """A connection to the packet filter of the network namespace in which it was created."""

    def __init__(self) -> None:
        """Open the connection. Raises OSError if the library is not in a standard directory."""
        self.library = ctypes.CDLL("libnftables.so.1")
        self.library.nft_ctx_new.restype = ctypes.c_void_p
        self.library.nft_ctx_get_output_buffer.restype = ctypes.c_char_p
        self.library.nft_ctx_get_error_buffer.restype = ctypes.c_char_p
        self.context = ctypes.c_void_p(self.library.nft_ctx_new(0))
        self.library.nft_ctx_buffer_output(self.context)
        self.library.nft_ctx_buffer_error(self.context)

    def run(self, command: str) -> str:
        """Run a command and return its output. Raises RuntimeError if the command fails."""
        if self.library.nft_run_cmd_from_buffer(self.context, command.encode()):
            error = self.library.nft_ctx_get_error_buffer(self.context).decode()
            raise RuntimeError(f"nft failed: {' '.join(error.split())}")
        output: bytes = self.library.nft_ctx_get_output_buffer(self.context)
        return output.decode()
