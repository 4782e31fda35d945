package objects

import (
	"cmp"
	"encoding/json"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"
	batchv1 "k8s.io/api/batch/v1"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/internal/schedule"
	"github.com/drover-mesh/drover/state"
)

// describeCronJob works out what depends on the time, so that the leader need not commit that.
func describeCronJob(v state.View, o state.Object, now time.Time) (*droverv1.CronStatus, *droverv1.ObjectStatus) {
	var cron batchv1.CronJob
	_ = json.Unmarshal(o.Manifest, &cron) // it was validated
	out := &droverv1.CronStatus{Schedule: cron.Spec.Schedule, TimeZone: *cmp.Or(cron.Spec.TimeZone, new("UTC"))}
	status := &droverv1.ObjectStatus{Phase: "Scheduled", Reason: o.Status.Reason}
	for _, job := range v.ObjectsOwnedBy(o.Key()) {
		if job.Status.Finished.IsZero() {
			out.Active, status.Phase = out.GetActive()+1, "Active"
		}
	}
	if !o.Status.Finished.IsZero() {
		out.Last = timestamppb.New(o.Status.Finished)
	}
	if cron.Spec.Suspend != nil && *cron.Spec.Suspend {
		status.Phase = "Suspended"
	} else if times, err := schedule.Parse(cron.Spec.Schedule, cron.Spec.TimeZone); err == nil {
		if next := times.Upcoming(cmp.Or(o.Status.Started, o.Created), now); !next.IsZero() {
			out.Next = timestamppb.New(next)
		}
	}
	return out, status
}
