"""Generated scenarios: random combinations of features, run by the real program on real servers.

`draw` makes a `scenario` from a seed, out of `subjects` and `loads`. `play` runs it through `program`, with a `relay`
before the server where the scenario needs one. `checks` and `twins` judge the `result`.

A failing scenario prints its findings and commands, and keeps its folder in `/var/tmp`. Repeat it by its
seed, as in `just scenarios 44 1`. With `--list`, the scenarios are only described.

A theme in `draw` leans towards one kind of edge. Any change to what is drawn can give a seed another
scenario. So choose the seeds in `.ci/tests/scenarios` again, and make each finding a test of its own.
"""
