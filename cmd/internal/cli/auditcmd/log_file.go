package auditcmd

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"reflect"
	"slices"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

// openEvidence opens a file for which being empty is a failed check.
func openEvidence(s *cmdutil.Session, name string) (io.ReadCloser, error) {
	f, err := s.Open(name)
	if errors.Is(err, userinput.ErrEmpty) {
		return nil, cmdutil.CheckFailedf("%v", err)
	}
	return f, err
}

// readDump passes on each line of a dump whose readable event agrees with its hashed leaf. It reports
// whether the dump has the form of the first release, whose events lack consumer and proposal.
func readDump(s *cmdutil.Session, file string, each eventFunc) (firstRelease bool, _ error) {
	f, err := openEvidence(s, file)
	if err != nil {
		return false, err
	}
	defer f.Close()
	d := json.NewDecoder(f)
	for n := 1; ; n++ {
		var line json.RawMessage
		var e wire.LogEntry
		err := d.Decode(&line)
		if errors.Is(err, io.EOF) {
			return firstRelease, nil
		} else if err == nil {
			err = json.Unmarshal(line, &e)
		}
		if err != nil {
			return false, cmdutil.CheckFailedf("line %d of the dump cannot be read: %v", n, err)
		}
		if n == 1 && !s.IsSet("heads") {
			firstRelease = !bytes.Contains(line, []byte(`"proposal"`))
		}
		if err := checkLine(line, e, firstRelease); err != nil {
			return false, cmdutil.CheckFailedf("line %d of the dump does not agree with its leaf: %v", n, err)
		}
		if err := each(&e); err != nil {
			return false, err
		}
	}
}

// checkLine compares a line, which decodes to got, with the line that its leaf produces. It takes from
// got only what the leaf lacks: the epoch, the link and the names of nodes.
func checkLine(line []byte, got wire.LogEntry, firstRelease bool) error {
	leaf, err := state.ParseLeaf([]byte(got.Leaf))
	if err != nil {
		return err
	}
	epoch, _, _ := wire.ParseEventID(got.Event.ID) // an invalid ID differs from the expected one
	want := transport.OfflineEvent(epoch, leaf)
	want.Link = got.Event.Link
	if want.Node != "" {
		want.Node = cmp.Or(got.Event.Node, want.Node)
	}
	if fenced, ok := want.Data["nodes"].([]wire.FencedNode); ok {
		want.Data["nodes"] = withNamesOf(got.Event.Data["nodes"], fenced)
	}
	if !firstRelease {
		return checkJSON(line, wire.LogEntry{Number: got.Number, Leaf: got.Leaf, Event: want})
	}
	var event map[string]any
	if err := convertJSON(want, &event); err != nil {
		return err
	}
	delete(event, "consumer")
	delete(event, "proposal")
	return checkJSON(line, map[string]any{"number": got.Number, "leaf": got.Leaf, "event": event})
}

// withNamesOf returns the nodes in got if only their names and order differ from want, or else want.
func withNamesOf(got any, want []wire.FencedNode) []wire.FencedNode {
	outcomes := func(nodes []wire.FencedNode) map[wire.FencedNode]int {
		counts := map[wire.FencedNode]int{}
		for _, n := range nodes {
			n.Node = ""
			counts[n]++
		}
		return counts
	}
	var named []wire.FencedNode
	if convertJSON(got, &named) != nil || !maps.Equal(outcomes(named), outcomes(want)) {
		return want
	}
	return named
}

func convertJSON(from, into any) error {
	data, err := json.Marshal(from)
	if err != nil {
		return err
	}
	return json.Unmarshal(data, into)
}

// checkJSON fails unless every JSON parser reads data as want. Comparing decoded structs is not enough:
// encoding/json accepts repeated members, and reads "Event" as "event", which jq does not.
func checkJSON(data []byte, want any) error {
	var encoded bytes.Buffer
	if err := newDumpEncoder(&encoded).Encode(want); err != nil {
		return err
	}
	if bytes.Equal(bytes.TrimSpace(encoded.Bytes()), data) {
		return nil
	}
	var gotValue, wantValue any
	if err := errors.Join(userinput.JSON("it", data, &gotValue), json.Unmarshal(encoded.Bytes(), &wantValue)); err != nil {
		return err
	}
	if !reflect.DeepEqual(gotValue, wantValue) {
		return fmt.Errorf("%.80q was changed, added or removed", differingPath(gotValue, wantValue))
	}
	return nil
}

// differingPath returns a path such as .event.kind to the first difference of two JSON values.
func differingPath(a, b any) string {
	x, _ := a.(map[string]any)
	y, _ := b.(map[string]any)
	if x == nil || y == nil {
		return ""
	}
	for _, name := range slices.Concat(slices.Sorted(maps.Keys(x)), slices.Sorted(maps.Keys(y))) {
		inX, okX := x[name]
		inY, okY := y[name]
		if okX != okY || !reflect.DeepEqual(inX, inY) {
			return "." + name + differingPath(inX, inY)
		}
	}
	return ""
}
