package cluster

import (
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

func TestVerifiedEntryIsCheckedAfterDamage(t *testing.T) {
	for field, damage := range map[string]func(*raft.Log){
		"index":  func(l *raft.Log) { l.Index += uint64(len(verifiedEntries{})) },
		"term":   func(l *raft.Log) { l.Term++ },
		"type":   func(l *raft.Log) { l.Type++ },
		"time":   func(l *raft.Log) { l.AppendedAt = l.AppendedAt.Add(1) },
		"data":   func(l *raft.Log) { l.Data[0]++ },
		"digest": func(l *raft.Log) { l.Extensions[1]++ },
	} {
		l := &raft.Log{Index: 7, Term: 2, Data: []byte("entry"), AppendedAt: time.Now()}
		setDigest(l)
		var verified verifiedEntries
		verified.add(l)
		if err := verified.check(l); err != nil {
			t.Fatal(err)
		}
		damage(l)
		if err := verified.check(l); !errors.Is(err, ErrEntryDigest) {
			t.Errorf("damaged %s: check = %v, want ErrEntryDigest", field, err)
		}
	}
}
