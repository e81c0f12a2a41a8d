package authcmd

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestTokenRequestOutlivesAnInterrupt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		parent, interrupt := context.WithCancel(t.Context())
		ctx, cancel := withGracePeriod(parent, tokenGracePeriod)
		defer cancel()
		time.Sleep(time.Hour)
		interrupt()
		interrupted := time.Now()
		<-ctx.Done()
		if got := time.Since(interrupted); got != tokenGracePeriod {
			t.Errorf("the request ended %s after the interrupt, want %s", got, tokenGracePeriod)
		}
	})
}
