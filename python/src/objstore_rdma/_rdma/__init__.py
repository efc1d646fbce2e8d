"""Decides which ports and memory keys a client holds. _verbs creates them.

rails      Opens the ports.
registry   Registers memory for each request. kept has the keys of buffers that stay registered.
ordering   Chooses the PCIe ordering of registered memory.
staging    Host memory through which requests copy their data.
gpu_paths  Which adapters reach a GPU. topology says which of them are nearest.
"""
