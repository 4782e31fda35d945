package main

import (
	"slices"

	"github.com/spf13/cobra"
)

// groupByTopic gives drover --help its sections. The other commands appear under Additional Commands.
func groupByTopic(root *cobra.Command) {
	for _, topic := range []struct {
		title    string
		commands []string
	}{
		{"Run pods:", []string{"apply", "checkpoint", "diff", "image", "pod", "rollout", "scale", "volume"}},
		{"Move pods:", []string{"migrate", "migration", "rebalance", "site"}},
		{"Manage the mesh:", []string{"agent", "doctor", "mesh", "node", "user"}},
		{"Observe:", []string{"events", "status", "support-bundle", "top", "topology", "ui"}},
		{"Test and measure:", []string{"bench", "drill", "lab"}},
		{"As in kubectl:", []string{"cp", "create", "delete", "describe", "exec", "get", "logs", "port-forward"}},
	} {
		root.AddGroup(&cobra.Group{ID: topic.title, Title: topic.title})
		for _, cmd := range root.Commands() {
			if slices.Contains(topic.commands, cmd.Name()) {
				cmd.GroupID = topic.title
			}
		}
	}
}
