"""Runs tests on Linux as if it were macOS, as far as that can be imitated: `make test-portable`.

site/sitecustomize.py   imitates macOS in each Python that tests start
macos.py                what is imitated, and what is not
sysctl                  a program of macOS
run.py                  does the same in the processes that kcluster starts
test_macos.py           the quick part, which belongs to `make test-quick`
"""
