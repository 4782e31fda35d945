package workloads

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/internal/schedule"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

const (
	// Kubernetes' defaults for a CronJob's history.
	keptSucceeded, keptFailed = 3, 1
	// maxActiveJobs keeps a CronJob whose Jobs never end from filling the state.
	maxActiveJobs = 100
	// maxExpired is how many finished Jobs one command deletes.
	maxExpired = 50
)

// runCronJobs creates the Jobs of CronJobs while this node leads.
func (c *Controller) runCronJobs(ctx context.Context) {
	task.Loop{Wake: task.On(c.State.Watch(ctx)), Rest: pollInterval}.RunTimed(ctx, func(ctx context.Context) (wait time.Duration, _ error) {
		all := c.State.View().Objects(state.ObjectCronJob)
		if len(all) == 0 || !c.leads() { // a new leader commits its term
			return 0, nil
		}
		wait = task.Interval // timers don't notice that the clock was set
		for _, o := range all {
			p := planCronJob(c.State.View(), o, time.Now(), node.NewID())
			if !p.next.IsZero() {
				wait = min(wait, max(time.Until(p.next), time.Millisecond))
			}
			if len(p.change.Status) == 0 {
				continue
			}
			if err := c.commit(ctx, p.change); err != nil { // never in batches: the status says that the Job was made
				c.Log.Debug("a change of a CronJob will be retried", "err", err)
				wait = min(wait, pollInterval)
				continue
			}
			for _, e := range p.events {
				c.Events.Emit(e)
			}
		}
		return wait, nil
	})
}

// A cronPlan is what one CronJob needs now.
type cronPlan struct {
	object state.Object
	spec   batchv1.CronJobSpec
	status state.ObjectStatus

	change state.ChangeObjects // has a status unless there is nothing to do
	events []events.Event
	next   time.Time // when the next run is due
}

// planCronJob has no side effects. uid is for a new Job.
func planCronJob(v state.View, o state.Object, now time.Time, uid string) *cronPlan {
	p := &cronPlan{object: o, status: state.ObjectStatus{ObservedGeneration: o.Generation, Started: o.Status.Started, Finished: o.Status.Finished}}
	var cron batchv1.CronJob
	decodeErr := json.Unmarshal(o.Manifest, &cron)
	p.spec = cron.Spec
	times, err := schedule.Parse(p.spec.Schedule, p.spec.TimeZone)
	if err = cmp.Or(decodeErr, err); err != nil {
		p.status.Reason = err.Error()
	} else if active := p.expire(v.ObjectsOwnedBy(o.Key())); p.spec.Suspend == nil || !*p.spec.Suspend {
		last := cmp.Or(o.Status.Started, o.Created)
		p.next = times.Upcoming(last, now)
		if due := times.Latest(last, now); !due.IsZero() {
			p.run(v, times.Next(last), due, now, active, uid)
		}
	}
	if len(p.change.Delete)+len(p.change.Put) > 0 || p.status.Canonical() != o.Status {
		p.change.Status = []state.StatusChange{{Key: o.Key(), UID: o.UID, Status: p.status, LastRun: o.Status.Started}}
	}
	return p
}

// expire deletes the finished Jobs beyond the limits of the history, and returns the unfinished ones.
func (p *cronPlan) expire(jobs []state.Object) (active []state.Object) {
	slices.SortStableFunc(jobs, func(a, b state.Object) int { return b.Created.Compare(a.Created) })
	room := map[string]int{Succeeded: or(p.spec.SuccessfulJobsHistoryLimit, keptSucceeded), Failed: or(p.spec.FailedJobsHistoryLimit, keptFailed)}
	for _, job := range jobs {
		if !finished(job) {
			active = append(active, job)
		} else if room[job.Status.Phase]--; room[job.Status.Phase] < 0 && len(p.change.Delete) < maxExpired {
			p.change.Delete = append(p.change.Delete, state.ObjectRef{Key: job.Key(), UID: job.UID})
		}
	}
	return active
}

// run starts the run that is due, unless it must wait or is too late. first is the earliest run that has not started.
func (p *cronPlan) run(v state.View, first, due, now time.Time, active []state.Object, uid string) {
	policy, deadline := p.spec.ConcurrencyPolicy, p.spec.StartingDeadlineSeconds
	switch {
	case deadline != nil && now.Sub(due).Truncate(time.Second) > time.Duration(*deadline)*time.Second:
		p.status.Started = due
		p.emit(events.Warning, "RunMissed", "the run of %s did not start within its startingDeadlineSeconds of %d", utc(due), *deadline)
		return
	case policy == batchv1.ForbidConcurrent && len(active) > 0:
		p.status.Reason = "a run waits for " + active[0].Key().String() + " to finish"
		return
	case policy != batchv1.ReplaceConcurrent && len(active) >= maxActiveJobs:
		p.status.Reason = fmt.Sprintf("a run waits, because %d Jobs have not finished", len(active))
		return
	}
	job, err := p.job(due, now, uid)
	change := state.ChangeObjects{Delete: slices.Clone(p.change.Delete), Put: []state.Object{job}}
	for _, old := range active {
		if policy == batchv1.ReplaceConcurrent {
			change.Delete = append(change.Delete, state.ObjectRef{Key: old.Key(), UID: old.UID})
		}
	}
	if _, taken := v.Object(job.Key()); taken {
		err = fmt.Errorf("another %s exists", job.Key())
	} else if _, r := v.Try(change); !r.OK {
		err = errors.New(r.Reason)
	}
	if err != nil {
		p.status.Reason = "a run waits: " + err.Error()
		return
	}
	p.change, p.status.Started, p.status.Finished = change, due, due
	if first.Before(due) {
		p.emit(events.Warning, "RunMissed", "the runs from %s on could not start; the run of %s stands for them", utc(first), utc(due))
	}
	p.emit(events.Normal, "JobCreated", "%s is the run of %s", job.Key(), utc(due))
}

// job returns the Job of a run. Its name has the run's time in minutes, as in Kubernetes.
func (p *cronPlan) job(due, now time.Time, uid string) (state.Object, error) {
	o, t := p.object, p.spec.JobTemplate.DeepCopy()
	job := batchv1.Job{
		TypeMeta:   metav1.TypeMeta{APIVersion: batchv1.SchemeGroupVersion.String(), Kind: string(state.ObjectJob)},
		ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprintf("%s-%d", o.Name, due.Unix()/60), Namespace: o.Namespace, Labels: t.Labels, Annotations: t.Annotations},
		Spec:       t.Spec,
	}
	metav1.SetMetaDataAnnotation(&job.ObjectMeta, batchv1.CronJobScheduledTimestampAnnotation, due.Format(time.RFC3339))
	manifest, err := json.Marshal(job)
	return state.Object{Kind: state.ObjectJob, Namespace: o.Namespace, Name: job.Name, UID: uid, Owner: o.Key(), Created: now, Manifest: manifest}, err
}

func (p *cronPlan) emit(eventType, reason, format string, args ...any) {
	p.events = append(p.events, events.Event{Type: eventType, Reason: reason, Object: p.object.Key(), Message: fmt.Sprintf(format, args...)})
}

func utc(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 MST") }
