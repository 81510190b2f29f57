"""Many trials as one table: the grid, the results directory, intervals over seeds, two tables
compared.
"""
