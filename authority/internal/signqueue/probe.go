package signqueue

import (
	"context"
	"time"
)

const (
	probeInterval = 5 * time.Second // between the starts of probes
	probeTimeout  = 40 * time.Second
	probeBackoff  = time.Minute // after a probe has failed
)

// Probe calls timeSignature after a call was late, and again for as long as the probes are late too.
// That tells a slow device from a slow type of key, and shows when a device that gets no more requests
// has recovered. If timeSignature fails, the verdict rests on requests alone, and expires without them.
//
// maxAge returns the age limit of requests. Probe returns when ctx ends.
func (q *Queue) Probe(ctx context.Context, timeSignature func(context.Context) (time.Duration, error), maxAge func() time.Duration) {
	for {
		select {
		case <-q.suspect:
		case <-ctx.Done():
			return
		}
		began := time.Now()
		probing, cancel := context.WithTimeout(ctx, probeTimeout)
		took, err := timeSignature(probing)
		cancel()
		q.probed(&sample{began: began, ended: time.Now(), took: took, quick: true, probe: true, maxAge: maxAge()}, err)
		pause := probeInterval - time.Since(began)
		if err != nil {
			pause = probeBackoff
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
	}
}

func (q *Queue) probed(s *sample, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.speed.noProbe = err != nil
	if err == nil {
		q.record(s)
	}
}
