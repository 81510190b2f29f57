"""Old names of the report and its figures."""

_LEGACY = ("capray._compat.legacy_figures",)
GIVEN_AWAY = {
    "capray.report.figures.interactive.label_placement": _LEGACY,
    "capray.report.figures.static.curves_svg": ("capray.report.figures.static.plot_frame",),
    "capray.report.pages.theory_section": _LEGACY,
}
