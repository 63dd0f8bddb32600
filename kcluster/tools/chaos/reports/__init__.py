"""This package holds the result of a load, and writes it for people and for CI systems.

report        the result as one value, which is also the JSON output: begin here
wording       the sentences of a verdict, for all formats
last_verdict  stores the report for `kcluster chaos report`
junit         the report as JUnit XML
html_page     the report as one HTML page
chart         the time line on that page, as SVG
escaping      escapes text for HTML and XML
"""
