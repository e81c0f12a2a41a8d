package client

import (
	"fmt"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// Callers read settings, a policy or a consumer, edit one field and send back all of them. A
// compromised node could falsify the other fields in its response and have them signed. So the client
// remembers what it read, and signs only if that is the base of the statement, which Apply verifies.

// lastRead is the most recent response for a path.
type lastRead struct {
	digest string
	decode func(base []byte) (command.Body, error)
}

// intentDigest is equal for equal values, whether they came as JSON or as CBOR.
func intentDigest(b command.Body) string {
	_, _, lines, _ := command.IntentOf(b)
	return command.IntentDigest(lines)
}

// rememberRead records a response that a caller may edit and send back.
func (c *Client) rememberRead(path string, response any) {
	var read lastRead
	switch r := response.(type) {
	case *wire.Cluster:
		read = lastRead{intentDigest(&command.SetSettings{Settings: r.Settings}), decodeSettings}
	case *wire.Policy:
		read = lastRead{intentDigest(&command.SetPolicy{Policy: r.Policy}), decodePolicy}
	case *wire.ConsumerView:
		record := command.ConsumerRecord{Name: r.Name, Owner: r.Owner, Contact: r.Contact, Class: r.Class, Expect: r.Expect, Lifetime: r.Lifetime}
		for _, k := range r.Keys {
			record.Keys = append(record.Keys, lifecycle.KeyID(k.Key))
		}
		read = lastRead{intentDigest(&command.UpdateConsumer{Consumer: record}), decodeConsumer}
	default:
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.reads == nil {
		c.reads = map[string]lastRead{}
	}
	c.reads[path] = read
}

// forgetRead drops what was read once a change has replaced it.
func (c *Client) forgetRead(cl *call) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.reads, cl.path)
}

func decodeSettings(base []byte) (command.Body, error) {
	c := new(command.SetSettings)
	return c, command.Unmarshal(base, &c.Settings)
}

func decodePolicy(base []byte) (command.Body, error) {
	var old command.SetPolicy
	err := command.Unmarshal(base, &old)
	return &command.SetPolicy{Policy: old.Policy}, err
}

func decodeConsumer(base []byte) (command.Body, error) {
	c := new(command.UpdateConsumer)
	return c, command.Unmarshal(base, &c.Consumer)
}

// checkUnchangedSinceRead compares base with what this client last read from the call's path. The
// revision of that response is no reason to skip this, because the node chose it.
func (c *Client) checkUnchangedSinceRead(cl *call, base []byte) error {
	c.mu.Lock()
	read, ok := c.reads[cl.path]
	c.mu.Unlock()
	if !ok {
		return nil
	}
	if old, err := read.decode(base); err != nil || intentDigest(old) != read.digest {
		return fmt.Errorf("%s differs from what this client last read, so the change was not signed: read it again; if it has not changed, check the nodes for a compromise", cl.path)
	}
	return nil
}
