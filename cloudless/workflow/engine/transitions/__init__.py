"""The effect of each event: `handlers` for executors and timers, `interventions` and `migration` for operators."""
