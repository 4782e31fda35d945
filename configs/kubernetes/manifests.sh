#!/bin/bash
# Prints the chart as plain manifests. make manifests writes them to drover.yaml.
set -euo pipefail
cat <<'TEXT'
# Generated from the chart by make manifests. Before you apply it, set the DaemonSet's image, and in the ConfigMap "drover" set
# cluster.name, cluster.podCIDRs and, in the first cluster, mesh.create. chart/values.yaml describes the settings.
apiVersion: v1
kind: Namespace
metadata:
  name: drover-system
  labels: {app.kubernetes.io/name: drover, pod-security.kubernetes.io/enforce: privileged}
TEXT
helm template drover "$(dirname "$0")/chart" --namespace drover-system --no-hooks --kube-version 1.30.0 --set cluster.name=unnamed |
	grep -v -e '^# Source: ' -e '^$' | sed 's/^      name: unnamed$/      name: ""/'
