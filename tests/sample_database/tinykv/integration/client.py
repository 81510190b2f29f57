from capray.policies.clients.base import Library


class TinyKvClient(Library):
    name = "tinykv"
    claims = "The client writes to the primary, and reads from one server."

    def choose(self, request):
        is_read = request.f == "read"
        self.call(self.servers[self.node % len(self.servers)] if is_read else 0, request)


LIBRARIES = (TinyKvClient,)
