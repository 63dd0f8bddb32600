"""This package connects the TUI with its terminal.

driver             is Textual's driver for a terminal
output_writer      writes in a thread, so that the application never waits for the terminal
background_colour  asks the terminal whether it is dark or light
shutdown           exits the process in time after a signal, or when its terminal is gone
svg                saves what the terminal shows as an SVG file
"""
