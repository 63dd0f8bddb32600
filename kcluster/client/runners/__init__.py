"""This package runs the state machines of `client_core` for the public clients.

runner       the base class of all clients, and how their methods wait: begin here
threads      runs a client for the threads of a program
asyncio      runs a client in an event loop
driver       gives a state machine the time and the responses, and sends its requests
interrupts   holds back KeyboardInterrupt until it does no harm
"""
