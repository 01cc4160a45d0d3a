apiVersion: v2
name: quorate
description: A fault-tolerant key-value store on Raft.
version: 0.10.0
appVersion: 0.10.0
