package state

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/internal/quote"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Leaf is one entry of the lifecycle log: what happened to one subject. It is text with
// "name: value" lines after a version line, so that people can read the bytes that were
// hashed. Kind is one of EventKinds ("key.activated").
type Leaf struct {
	Kind      string
	At        lifecycle.Instant
	Index     uint64
	Sub       int // 0 for the first leaf of an entry
	Actor     string
	Person    lifecycle.PersonID // who acted as Actor or, for "cert.issued", requested the certificates; from format 6 on
	RequestID string
	Key       lifecycle.KeyID
	Version   uint64
	KID       string
	Node      lifecycle.NodeID
	Before    string
	After     string
	Reason    string
	Detail    string
	Consumer  string                  // for kinds "consumer."
	Proposal  string                  // for kinds "proposal.", and for the changes of an executed proposal
	Fence     uint64                  // for "fenced" and "settled": the entry that opened the fence
	Nodes     []lifecycle.FencedNode  // for "fenced": how each node's right to sign ended
	Count     int                     // for "signature.recorded": number of signatures
	Digest    string                  // for "signature.recorded": hex SHA-256 over the hashes of all signatures; for "proposal.": digest of the intent
	Items     []command.SignatureItem // for "signature.recorded": the first signatures
	Serials   []lifecycle.Serial      // for "cert.": the certificates
	Untracked []lifecycle.RawSerial   // for "cert.": certificates of KID that have no row; from format 5 on
	Command   string                  // hex SHA-256 of the entry
}

const leafVersion = "chancery-log/1"

// field is a kind of line in a leaf: its name, and where its value is.
type field struct {
	name string
	at   any
}

// fields lists them in the order in which they are written. A name is never reused with
// another meaning.
func (l *Leaf) fields() [25]field {
	return [...]field{
		{"kind", &l.Kind}, {"at", &l.At}, {"index", &l.Index}, {"sub", &l.Sub}, {"actor", &l.Actor}, {"person", (*string)(&l.Person)}, {"request", &l.RequestID},
		{"key", (*string)(&l.Key)}, {"version", &l.Version}, {"kid", &l.KID}, {"node", (*string)(&l.Node)}, {"before", &l.Before}, {"after", &l.After},
		{"reason", &l.Reason}, {"detail", &l.Detail}, {"consumer", &l.Consumer}, {"proposal", &l.Proposal}, {"fence", &l.Fence}, {"fenced", &l.Nodes},
		{"count", &l.Count}, {"digest", &l.Digest}, {"item", &l.Items}, {"serial", &l.Serials}, {"untracked", &l.Untracked}, {"command", &l.Command},
	}
}

// Encode encodes the leaf, without empty fields. Values have no line breaks: limits refuse
// control characters, and any others are quoted.
func (l *Leaf) Encode() []byte {
	b := make([]byte, 0, 640+160*(len(l.Nodes)+len(l.Items))+49*len(l.Serials))
	b = append(b, leafVersion+"\n"...)
	line := func(name, value string) {
		if strings.ContainsAny(value, "\n\r\"") {
			value = quote.String(value)
		}
		if value != "" {
			b = append(append(append(append(b, name...), ": "...), value...), '\n')
		}
	}
	number := func(name string, n uint64) {
		if n != 0 {
			line(name, strconv.FormatUint(n, 10))
		}
	}
	for _, f := range l.fields() {
		switch at := f.at.(type) {
		case *string:
			line(f.name, *at)
		case *uint64:
			number(f.name, *at)
		case *int:
			number(f.name, uint64(*at))
		case *lifecycle.Instant:
			line(f.name, strconv.FormatInt(int64(*at), 10)+" "+at.String())
		case *[]lifecycle.FencedNode:
			for i := range *at {
				line(f.name, fencedText(&(*at)[i]))
			}
		case *[]command.SignatureItem:
			for _, it := range *at {
				line(f.name, hex.EncodeToString(it.TBS)+" "+hex.EncodeToString(it.Sig))
			}
		case *[]lifecycle.Serial:
			for _, serial := range *at {
				line(f.name, serial.String())
			}
		case *[]lifecycle.RawSerial:
			for _, serial := range *at {
				line(f.name, string(serial))
			}
		}
	}
	return b
}

// ParseLeaf parses only what Encode writes: the leaf must encode to the same bytes.
// Otherwise two readers could understand one hash differently.
func ParseLeaf(b []byte) (*Leaf, error) {
	lines := strings.Split(string(b), "\n")
	if len(lines) < 3 || lines[0] != leafVersion || lines[len(lines)-1] != "" {
		return nil, fmt.Errorf("log leaf of %d bytes does not begin with %q", len(b), leafVersion)
	}
	l := &Leaf{}
	for _, line := range lines[1 : len(lines)-1] {
		name, value, ok := strings.Cut(line, ": ")
		if !ok {
			return nil, fmt.Errorf("log leaf line %q has no value", line)
		}
		if strings.HasPrefix(value, `"`) {
			v, err := strconv.Unquote(value)
			if err != nil {
				return nil, fmt.Errorf("log leaf value %s: %w", value, err)
			}
			value = v
		}
		if err := l.set(name, value); err != nil {
			return nil, err
		}
	}
	if !bytes.Equal(l.Encode(), b) {
		return nil, fmt.Errorf("log leaf of %d bytes is not in the form leaves are written in", len(b))
	}
	return l, nil
}

func (l *Leaf) set(name, value string) (err error) {
	fields := l.fields()
	i := slices.IndexFunc(fields[:], func(f field) bool { return f.name == name })
	if i < 0 {
		return fmt.Errorf("log leaf field %q: unknown field", name)
	}
	switch at := fields[i].at.(type) {
	case *string:
		*at = value
	case *uint64:
		*at, err = strconv.ParseUint(value, 10, 64)
	case *int:
		*at, err = strconv.Atoi(value)
	case *lifecycle.Instant:
		ms, _, _ := strings.Cut(value, " ")
		*(*int64)(at), err = strconv.ParseInt(ms, 10, 64)
	case *[]lifecycle.FencedNode:
		err = appendParsed(at, value, parseFenced)
	case *[]command.SignatureItem:
		err = appendParsed(at, value, parseItem)
	case *[]lifecycle.Serial:
		err = appendParsed(at, value, lifecycle.ParseSerial)
	case *[]lifecycle.RawSerial:
		err = appendParsed(at, value, lifecycle.ParseRawSerial)
	}
	if err != nil {
		return fmt.Errorf("log leaf field %q: %w", name, err)
	}
	return nil
}

func appendParsed[T any](to *[]T, value string, parse func(string) (T, error)) error {
	v, err := parse(value)
	*to = append(*to, v)
	return err
}

// fencedText returns "node outcome boot at", with "-" for no boot id.
func fencedText(n *lifecycle.FencedNode) string {
	boot := n.Boot
	if boot == "" {
		boot = "-"
	}
	return string(n.Node) + " " + string(n.Outcome) + " " + boot + " " + strconv.FormatInt(int64(n.At), 10)
}

func parseFenced(s string) (n lifecycle.FencedNode, err error) {
	parts := strings.Split(s, " ")
	if len(parts) != 4 {
		return n, fmt.Errorf("%q has %d parts, not 4", s, len(parts))
	}
	at, err := strconv.ParseInt(parts[3], 10, 64)
	n = lifecycle.FencedNode{Node: lifecycle.NodeID(parts[0]), Outcome: lifecycle.FenceOutcome(parts[1]), Boot: parts[2], At: lifecycle.Instant(at)}
	if n.Boot == "-" {
		n.Boot = ""
	}
	return n, err
}

func parseItem(s string) (it command.SignatureItem, err error) {
	tbs, sig, _ := strings.Cut(s, " ")
	if it.TBS, err = hex.DecodeString(tbs); err != nil {
		return it, err
	}
	it.Sig, err = hex.DecodeString(sig)
	return it, err
}
