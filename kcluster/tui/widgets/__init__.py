"""This package has the parts from which all pages are drawn.

lines        builds lines of styled text, and boxes around them
clickable    makes the parts of a line clickable
figures      formats numbers, sizes, rates and times
names        shortens names so that they still differ
trends       says whether a lag rises or falls
symbols      has the characters of graphs, frames and states, in Unicode and ASCII
colours      has the colours for dark and for light terminals
dialog       has menus, forms and prompts, which take the keys while they are open
text_field   edits one line of text
canvas       is the only widget of Textual: it shows lines, and redraws those that have changed
"""
