// Package drain moves all pods and volumes off a node or a site, and the pods back.
package drain
