"""The experiment that compares real servers with their models under random fault schedules."""
