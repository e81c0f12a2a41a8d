package issuing

import "time"

type Takeover = takeover

var NodeTLSTasks = nodeTLSTasks

func (o *takeover) Ready(tasks []Task, elapsed time.Duration) []Task {
	ready, _ := o.ready(tasks, elapsed)
	return ready
}
