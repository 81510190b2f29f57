from capray.addons.configs.advice import Advice


class TinyKvAdvice(Advice):
    follower = "replica"

    def fixes(self, settings):
        return [{"reads": "primary"}] if settings.reads == "local" else []


ADVICE = TinyKvAdvice()
