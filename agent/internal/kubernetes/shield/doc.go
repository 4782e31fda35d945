// Package shield keeps the kubelet's probes and hooks away from a pod while it moves. See [Shield].
package shield
