// Package clusternet does what a Kubernetes node's network needs around a move. [Connections] keeps the connections that Services
// and masquerading translate, and [Shield] keeps the kubelet away from the pod. See "Kubernetes" in agent/route/DESIGN.md.
package clusternet
