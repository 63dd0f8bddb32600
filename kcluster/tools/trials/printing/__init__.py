"""What `kcluster test-app` prints.

progress_log     shows what is done, and what is left
report_formats   the sentences about the outcome, and the outcome as JUnit XML and HTML
report_text      the outcome for a terminal
"""
