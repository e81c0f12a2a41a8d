package issuing

import (
	"bytes"
	"time"
)

// retries holds a backoff for each task that has failed, so that a certificate that cannot be
// issued delays no other. The zero value is ready.
type retries struct {
	failed map[taskID]retry
}

// retry is the last failed attempt at a task.
type retry struct {
	task      Task
	pause     time.Duration
	notBefore time.Duration // a reading of Config.Elapsed
}

// ready returns the tasks that may be attempted now. It drops the backoff of a task that is no longer
// planned, and of one whose inputs have changed, because that change may be the fix.
func (r *retries) ready(tasks []Task, elapsed time.Duration) (ready []Task) {
	failed := make(map[taskID]retry, len(r.failed))
	for _, t := range tasks {
		last, ok := r.failed[t.id()]
		if ok && t.hasInputsOf(last.task) {
			failed[t.id()] = last
			if elapsed < last.notBefore {
				continue
			}
		}
		ready = append(ready, t)
	}
	r.failed = failed
	return ready
}

// note records the result of an attempt at a task that ready has returned.
func (r *retries) note(t Task, err error, elapsed time.Duration) {
	if err == nil {
		delete(r.failed, t.id())
		return
	}
	pause := min(max(2*r.failed[t.id()].pause, firstPause), maxPause)
	r.failed[t.id()] = retry{task: t, pause: pause, notBefore: elapsed + pause}
}

// next returns the time until the earliest retry, or maxRest if there is none.
func (r *retries) next(elapsed time.Duration) time.Duration {
	next := maxRest
	for _, last := range r.failed {
		next = min(next, last.notBefore-elapsed)
	}
	return next
}

// hasInputsOf reports whether two tasks with the same ID have the same issuer settings and the same
// parent certificate.
func (t *Task) hasInputsOf(other Task) bool {
	return t.Issuer.Rev == other.Issuer.Rev && (t.Parent == nil || bytes.Equal(t.Parent.DER, other.Parent.DER))
}
