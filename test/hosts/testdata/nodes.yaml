# flanneld takes each node's subnet from here.
apiVersion: v1
kind: Node
metadata: {name: h1}
spec: {podCIDR: 10.244.1.0/24}
---
apiVersion: v1
kind: Node
metadata: {name: h2}
spec: {podCIDR: 10.244.2.0/24}
