package manifest

import (
	"math"
	"time"

	batchv1 "k8s.io/api/batch/v1"

	"github.com/drover-mesh/drover/internal/manifest/schema"
	"github.com/drover-mesh/drover/internal/schedule"
)

// maxCronJobName leaves room for the time in the names of its Jobs, which are label values.
const maxCronJobName = 52

func (v *validator) cronJob(c *batchv1.CronJob) {
	spec := &c.Spec
	if len(c.Name) > maxCronJobName {
		v.failf("metadata.name", "must be no more than %d characters", maxCronJobName)
	}
	if _, err := schedule.Parse(spec.Schedule, nil); err != nil {
		v.failf("spec.schedule", "%v", err)
	} else if times, err := schedule.Parse(spec.Schedule, spec.TimeZone); err != nil {
		v.failf("spec.timeZone", "%v", err)
	} else if times.Next(time.Unix(0, 0)).IsZero() { // Kubernetes accepts it too, for Jobs that only run by hand
		v.notices = append(v.notices, schema.Notice{Name: "CronJob " + c.Name, Outcome: "never runs", Why: "its schedule names a day that does not exist"})
	}
	oneOf(v, "spec.concurrencyPolicy", spec.ConcurrencyPolicy, "Allow", "Forbid", "Replace")
	within(v, "spec.startingDeadlineSeconds", spec.StartingDeadlineSeconds, math.MaxInt32)
	within(v, "spec.successfulJobsHistoryLimit", spec.SuccessfulJobsHistoryLimit, MaxReplicas)
	within(v, "spec.failedJobsHistoryLimit", spec.FailedJobsHistoryLimit, MaxReplicas)
	var job validator
	job.job(&batchv1.Job{Spec: spec.JobTemplate.Spec})
	job.labels("metadata.labels", spec.JobTemplate.Labels)
	job.annotations(spec.JobTemplate.Annotations)
	for _, p := range job.problems {
		v.failf("spec.jobTemplate."+p.Field, "%s", p.Reason)
	}
}
