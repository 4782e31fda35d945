apiVersion: v2
name: drover
description: Moves running pods between nodes and clusters, with their memory, files, address and connections
type: application
# make kubernetes sets both versions in the packaged chart.
version: 0.0.0
appVersion: dev
kubeVersion: ">=1.30.0-0"
