"""This package judges a run, and writes its report for people and for CI systems.

    RunReport (facts) --> judge --> Verdict --> text, JSON, Markdown, JUnit XML, HTML

run_report    all facts of a run: begin here
report        the facts that the checked load has found
verdict       decides the verdict and the exit code
topic_rows    the table with a row for each topic
run_texts     the first line and the details of a report, for all formats
wording       the sentences about the load
json_fields   the report as JSON, which is also how it is stored
last_verdict  stores the report for `kcluster chaos report`
markdown      the report as Markdown
junit         the report as JUnit XML
html_page     the report as one HTML page
chart         the time line on that page, as SVG
escaping      escapes text for HTML, XML and Markdown
"""
