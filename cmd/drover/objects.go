package main

import (
	"fmt"
	"strings"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/internal/resource"
)

func (c *cli) objectRows(kind string, objects []*droverv1.StoredObject) (headings []string, rows [][]string) {
	columns := func(o *droverv1.StoredObject) (headings, cells []string) {
		s, age := o.GetStatus(), ui.Age(c.now(), o.GetCreated().AsTime())
		switch {
		case kind == "Job":
			return []string{"COMPLETIONS", "FAILED", "STATUS", "AGE", "REASON"},
				[]string{fmt.Sprintf("%d/%d", s.GetSucceeded(), s.GetDesired()), fmt.Sprint(s.GetFailed()), s.GetPhase(), age, s.GetReason()}
		case kind == "CronJob":
			cron, last := o.GetCron(), ""
			if cron.GetLast() != nil {
				last = ui.Age(c.now(), cron.GetLast().AsTime())
			}
			return []string{"SCHEDULE", "TIMEZONE", "STATUS", "ACTIVE", "LAST SCHEDULE", "NEXT (UTC)", "AGE", "REASON"},
				[]string{cron.GetSchedule(), cron.GetTimeZone(), s.GetPhase(), fmt.Sprint(cron.GetActive()), last, utcTime(timeOf(cron.GetNext())), age, s.GetReason()}
		case resource.MakesPods(kind):
			return []string{"READY", "UP-TO-DATE", "STATUS", "AGE", "REASON"},
				[]string{fmt.Sprintf("%d/%d", s.GetReady(), s.GetDesired()), fmt.Sprint(s.GetUpdated()), s.GetPhase(), age, s.GetReason()}
		case kind == "Service":
			s := o.GetService()
			external := s.GetExternal()
			if external == "" && s.GetType() == "LoadBalancer" {
				external = "<pending>"
			}
			return []string{"TYPE", "CLUSTER-IP", "EXTERNAL-IP", "PORTS", "ENDPOINTS", "AGE", "REASON"},
				[]string{s.GetType(), s.GetClusterIp(), external, strings.Join(s.GetPorts(), ","), fmt.Sprint(s.GetEndpoints()), age, s.GetReason()}
		case kind == "NetworkPolicy":
			p := o.GetPolicy()
			return []string{"POD-SELECTOR", "PODS", "AGE", "REASON"}, []string{p.GetPodSelector(), fmt.Sprint(p.GetPods()), age, p.GetReason()}
		case kind == "PodDisruptionBudget":
			return []string{"READY", "NEEDED", "ALLOWED-DISRUPTIONS", "AGE"},
				[]string{fmt.Sprint(s.GetReady()), fmt.Sprint(s.GetDesired()), fmt.Sprint(max(0, s.GetReady()-s.GetDesired())), age}
		case kind == "Namespace":
			return []string{"STATUS", "AGE"}, []string{s.GetPhase(), age}
		case kind == "ConfigMap" || kind == "Secret":
			return []string{"AGE", "KEYS"}, []string{age, strings.Join(o.GetKeys(), ",")}
		}
		return []string{"AGE"}, []string{age}
	}
	first := 0
	if kind == "Namespace" {
		first = 1
	}
	for _, o := range objects {
		_, cells := columns(o)
		rows = append(rows, append([]string{o.GetObject().GetNamespace(), o.GetObject().GetName()}, cells...)[first:])
	}
	headings, _ = columns(nil)
	return append([]string{"NAMESPACE", "NAME"}, headings...)[first:], rows
}
