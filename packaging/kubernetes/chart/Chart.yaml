apiVersion: v2
name: quorate
description: A fault-tolerant key-value store on Raft.
version: 0.9.0
appVersion: 0.9.0
