"""The real measurements and the metrics of experiments/validation/real_mysql.py."""
