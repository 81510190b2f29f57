"""Read and check the parts of a sweep's specification, on which `capray.sweep.grid` builds."""
