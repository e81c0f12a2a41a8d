package auditcmd

import (
	"bufio"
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
	"github.com/chancery-project/chancery/fsm/shell"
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

// A dumpFormat records which fields a dump's events lack because an older CLI or node produced them.
type dumpFormat struct {
	current      bool            // no field may be missing
	firstRelease bool            // consumer and proposal are absent instead of null
	omits        map[string]bool // by field, from the first event whose leaf has a value for it
}

// clearOmitted clears the fields of want that the dump omits. An older release omits a field from every
// event, so a dump that lacks it only in some was edited.
func (f *dumpFormat) clearOmitted(want *wire.Event, got wire.Event) {
	omitted := func(name string, missing bool) bool {
		if _, known := f.omits[name]; !known {
			f.omits[name] = missing && !f.current
		}
		return f.omits[name]
	}
	if want.Consumer != "" && omitted("consumer", got.Consumer == "") {
		want.Consumer = ""
	}
	if want.Proposal != "" && omitted("proposal", got.Proposal == "") {
		want.Proposal = ""
	}
	if want.PersonID != "" && omitted("person_id", got.PersonID == "") {
		want.PersonID = ""
	}
}

func (f *dumpFormat) warnings() (warnings []string) {
	for _, name := range slices.Sorted(maps.Keys(f.omits)) {
		if f.omits[name] {
			warnings = append(warnings, fmt.Sprintf("the events lack %s: an older release wrote the dump, or the field was removed; read it in each leaf, or request a new dump", name))
		}
	}
	return warnings
}

// maxDumpLine limits one event of a dump, with any indentation. The largest events list a thousand
// serial numbers, and have under 200 KB.
const maxDumpLine = 4 << 20

var errLongLine = fmt.Errorf("it has more than %d MiB, but a dump has one event on each line: write it with chancery log dump", maxDumpLine>>20)

// A dumpDecoder splits a dump into JSON values, and never holds more than maxDumpLine of it.
type dumpDecoder struct {
	decoder *json.Decoder
	input   *io.LimitedReader
	limit   int64 // the offset at which input ends
}

func newDumpDecoder(name string, r io.Reader) (*dumpDecoder, error) {
	text := bufio.NewReaderSize(r, 64<<10)
	start, err := text.Peek(1 << 10)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, cmdutil.CheckFailedf("the dump cannot be read: %v", err)
	}
	if bytes.HasPrefix(bytes.TrimSpace(start), []byte("[")) {
		if name == "-" {
			name = "FILE"
		}
		return nil, cmdutil.CheckFailedf("the dump is one JSON array, but must have one event on each line: convert it with jq -c '.[]' %s > events.jsonl", shell.Quote(name))
	}
	input := &io.LimitedReader{R: text}
	return &dumpDecoder{decoder: json.NewDecoder(input), input: input}, nil
}

// next returns io.EOF after the last value.
func (d *dumpDecoder) next() (line json.RawMessage, err error) {
	limit := d.decoder.InputOffset() + maxDumpLine
	d.input.N += limit - d.limit
	d.limit = limit
	err = d.decoder.Decode(&line)
	if err != nil && d.input.N == 0 { // the end of input is not that of the dump
		return nil, errLongLine
	}
	return line, err
}

// readDump passes on each line of a dump whose readable event agrees with its hashed leaf. It returns a
// warning for each field that only the leaves have.
func readDump(s *cmdutil.Session, file string, each eventFunc) (warnings []string, _ error) {
	f, err := openEvidence(s, file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	format := &dumpFormat{current: s.IsSet("heads"), omits: map[string]bool{}} // older releases cannot write heads
	d, err := newDumpDecoder(file, f)
	if err != nil {
		return nil, err
	}
	for n := 1; ; n++ {
		var e wire.LogEntry
		line, err := d.next()
		if errors.Is(err, io.EOF) {
			return format.warnings(), nil
		} else if err == nil {
			err = json.Unmarshal(line, &e)
		}
		if err != nil {
			return nil, cmdutil.CheckFailedf("line %d of the dump cannot be read: %v", n, err)
		}
		if n == 1 && !format.current {
			format.firstRelease = !bytes.Contains(line, []byte(`"proposal"`))
		}
		if err := format.checkLine(line, e); err != nil {
			return nil, cmdutil.CheckFailedf("line %d of the dump does not agree with its leaf: %v", n, err)
		}
		if err := each(&e); err != nil {
			return nil, err
		}
	}
}

// checkLine compares a line, which decodes to got, with the line that its leaf produces. It takes from
// got only what the leaf lacks: the epoch, the link and the names of nodes.
func (f *dumpFormat) checkLine(line []byte, got wire.LogEntry) error {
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
	f.clearOmitted(&want, got.Event)
	if !f.firstRelease {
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
	data = bytes.ReplaceAll(data, []byte("\ufffd"), []byte(`\ufffd`)) // an event may really contain it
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
