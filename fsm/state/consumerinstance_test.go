package state_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func (f *fixture) makeEphemeral() {
	r := verifier(eu, lifecycle.Required, 2, ci)
	r.Ephemeral = true
	f.ok(&command.UpdateConsumer{Consumer: r})
}

func (f *fixture) stopService(instance string, want state.Code) {
	f.Helper()
	o := f.system(&command.LapseConfirmations{Items: []command.ConfirmationName{{Consumer: eu, Key: ci, Instance: instance}}, Stopped: true})
	if o.Code != want {
		f.Fatalf("end the report of %s: %+v, want %q", instance, o, want)
	}
}

func TestStoppedMachineCountsAsExpired(t *testing.T) {
	f := consumers(t)
	f.says(confirming(eu, f.kids(1), nil, "a", "b", "early"))
	f.stopService("a", state.AlreadyExists) // the consumer is not ephemeral
	f.makeEphemeral()
	f.stopService("early", "")
	f.leak(1)
	f.wantVerifiers("a=trusts b=trusts")

	f.stopService("a", "")
	f.stopService("b", "")
	f.wantVerifiers("a=excused b=excused =silent")
	f.says(confirming(eu, nil, nil, "c", "d"))
	f.wantVerifiers("a=excused b=excused c=loaded d=loaded")

	f.stopService("d", "")
	f.wantVerifiers("a=excused b=excused c=loaded =silent")
	f.says(confirming(eu, f.kids(1), nil, "a"))
	f.wantVerifiers("a=trusts b=excused c=loaded")
}

func TestStoppedMachinesAreEvictedFirst(t *testing.T) {
	f := consumers(t)
	f.makeEphemeral()
	f.says(confirming(eu, f.kids(1), nil, "a", "b"))
	f.pass(lifecycle.Second)
	for n := range f.l.View().Consumer(eu).MaxInstances() {
		pod := fmt.Sprint("pod-", n)
		f.says(confirming(eu, f.kids(1), nil, pod))
		f.stopService(pod, "")
	}
	f.leak(1)
	f.says(confirming(eu, nil, nil, "a", "b"))
	f.wantVerifiers("a=loaded b=loaded")
}

func TestLastStoppedMachineDropsTheKey(t *testing.T) {
	f := consumers(t)
	f.makeEphemeral()
	f.says(confirming(eu, f.kids(1), nil, "a", "b"))
	f.leak(1)
	f.says(confirming(eu, nil, nil, "c", "d", "e"))
	for _, pod := range []string{"a", "b", "c"} {
		size := f.l.View().Position().LogSize
		f.stopService(pod, "")
		if kinds := f.leafKinds(size); slices.Contains(kinds, state.EventConsumerDropped) != (pod == "b") {
			t.Errorf("stopping %s: events %q", pod, kinds)
		}
	}
}
