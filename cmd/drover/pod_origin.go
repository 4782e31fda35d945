package main

import (
	"cmp"
	"fmt"

	"github.com/drover-mesh/drover/agent/api"
)

// failoverNote says what happens to a pod if its node is lost. It is empty for a pod without a failover policy.
func failoverNote(p api.Pod) string {
	if p.Failover == "" {
		return ""
	}
	if p.Failover == "standby" {
		return fmt.Sprintf("If %s is lost, the pod resumes from its standby on another node (drover.dev/failover: %s)\n", p.Node, p.Failover)
	}
	return fmt.Sprintf("If %s is lost, the pod restarts from its image on another node (drover.dev/failover: %s)\n", p.Node, p.Failover)
}

// originInShort names the node that a pod failed over from, and the kind of state that it recovered from.
func originInShort(o *api.Origin) string {
	if o == nil {
		return ""
	}
	return fmt.Sprintf("%s (%s)", o.From, o.Kind)
}

// originFields describes a pod's last failover or restore.
func (c *cli) originFields(o *api.Origin) [][2]string {
	if o == nil {
		return nil
	}
	state := "its image (a fresh start)"
	if o.Kind == "standby" {
		state = "its standby, as it was at " + c.when(o.Taken)
	}
	if o.Kind == "frozen" {
		state = "the frozen copy left by move " + o.Move
		if o.Lost != "" { // a sleeping pod keeps them
			state += "; its TCP connections were closed"
		}
	}
	lost := cmp.Or(o.Lost, "nothing")
	if o.Restarted != "" {
		lost += ". Also its memory: it has restarted on those files, because " + o.Restarted
	}
	if o.Kind == "checkpoint" {
		return [][2]string{
			{"Restored", fmt.Sprintf("at %s, epoch %d", c.when(o.At), o.Epoch)},
			{"From checkpoint", fmt.Sprintf("%s, as it was at %s", o.Checkpoint, c.when(o.Taken))}, {"Lost", lost},
		}
	}
	return [][2]string{
		{"Failed over", fmt.Sprintf("from %s at %s, epoch %d", o.From, c.when(o.At), o.Epoch)}, {"Why", o.Reason},
		{"Recovered from", state}, {"Lost", lost},
	}
}
