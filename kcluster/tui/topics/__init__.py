"""This package has the figures and the actions of the pages Topics and Records.

figures   adds up each topic over its partitions, and computes its rates
actions   creates, changes, trims and deletes topics, and writes records
"""
