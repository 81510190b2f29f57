from capray.addons.guarantees.database_guarantees import DatabaseGuarantees
from capray.addons.guarantees.documented import Claim, LadderConfig

MANUAL = "TinyKV manual, Reads"


class Guarantees(DatabaseGuarantees):
    documented = (
        LadderConfig("tinykv", "tinykv", {}, {"": Claim("linearizable", MANUAL)}),
        LadderConfig("tinykv local", "tinykv", {"reads": "local"}, {"": Claim("eventual", MANUAL)}),
    )
