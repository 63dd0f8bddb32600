"""What `kcluster test-app` prints.

progress_log     shows what is done, and what is left
report_formats   the sentences about the outcome, and the outcome as JUnit XML and HTML
report_text      the outcome for a terminal
secret_mask      hides passwords and other secrets in what is printed or stored
history_file     keeps the histories as a file for a bug report
"""
