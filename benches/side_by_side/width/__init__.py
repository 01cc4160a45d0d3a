"""The part `width`: each feature by each interface, at two sizes, beside etcd or Redis.

A *row* is one kind of work, named `subject.feature.interface`. Its *job* does that work on one
store, checks the result, and returns the cost. Each subject's file ends with the table of its rows.
"""
