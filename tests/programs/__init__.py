"""The programs that are not tests: measurements, mutation testing, generators and runners."""
