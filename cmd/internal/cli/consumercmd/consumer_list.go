package consumercmd

import (
	"context"
	"fmt"
	"strings"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/transport/wire"
)

func newCmdConsumerShow() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "show",
		Args:     "NAME",
		Summary:  "show a registered verifier and the public keys that it has loaded",
		Examples: []string{"chancery consumer show eu"},
		Complete: []cmdutil.Completer{consumerNames},
		Run:      showConsumer,
	}
}

func newCmdConsumerList() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "list",
		Summary:  "list registered verifiers and other clients that fetch public keys",
		Examples: []string{"chancery consumer list"},
		Flags: []cmdutil.Flag{
			cmdutil.String("key", "list only the consumers of `KEY`").Complete(cmdutil.KeyNames),
			cmdutil.LimitFlag(),
			cmdutil.CursorFlag(),
		},
		Run: listConsumers,
	}
}

// readConsumers reads the pages that the flags select.
func readConsumers(s *cmdutil.Session) (*wire.ConsumerList, error) {
	shadow := []wire.ShadowConsumer{}
	l, err := cmdutil.ListAll(s, func(c *client.Client, ctx context.Context, o ...client.Option) (wire.List[wire.ConsumerView], error) {
		page, err := c.Consumers(ctx, o...)
		if err != nil {
			return wire.List[wire.ConsumerView]{}, err
		}
		if len(shadow) == 0 { // they are not paged
			shadow = append(shadow, page.Shadow...)
		}
		return wire.List[wire.ConsumerView]{Items: page.Items, Next: page.Next, Position: page.Position, AsOf: page.AsOf, Warnings: page.Warnings}, nil
	}, client.Query(wire.QueryKey, s.String("key")))
	return &wire.ConsumerList{Items: l.Items, Next: l.Next, Shadow: shadow, Position: l.Position, AsOf: l.AsOf, Warnings: l.Warnings}, err
}

func listConsumers(s *cmdutil.Session) error {
	l, err := readConsumers(s)
	if err != nil {
		return err
	}
	v := output.View{Value: l, Header: []string{"CONSUMER", "CLASS", "OWNER", "KEY", "HAVE", "EXPECT", "STATE", "LAST SEEN", "TRUST"}}
	for _, x := range l.Items {
		v.Names = append(v.Names, x.Name)
		for _, k := range x.Keys {
			v.Rows = append(v.Rows, []string{x.Name, string(x.Class), x.Owner, k.Key, fmt.Sprint(k.Confirmed), fmt.Sprint(k.Expect), x.StateOf(&k), output.Time(k.LastSeenAt), string(k.Trust)})
		}
	}
	for _, x := range l.Shadow { // unregistered consumers: they have only an address, which no command accepts
		v.Rows = append(v.Rows, []string{output.OrDash(""), "not registered", output.OrDash(x.Agent), output.OrDash(x.Key), "-", "-", fmt.Sprintf("%d fetches from %s", x.Fetches, x.Address), output.Time(x.LastAt), string(wire.TrustUnknown)})
	}
	return s.PrintPage(v, l.Next)
}

func trustWithDetail(state wire.TrustState, detail string) string {
	if detail == "" {
		return string(state)
	}
	return fmt.Sprintf("%s (%s)", state, detail)
}

func showConsumer(s *cmdutil.Session) error {
	found, err := cmdutil.Call(s, cmdutil.WithArg((*client.Client).Consumer, s.Arg(0)))
	if err != nil {
		return err
	}
	defer s.Warn(found.Warnings)
	return s.Print(consumerView(found, s.IsText()))
}

// shortDigestLength is enough to tell the trust sets of a key apart.
const shortDigestLength = 20

func digestText(digest string, terminal bool) string {
	if terminal && len(digest) > shortDigestLength {
		return digest[:shortDigestLength] + "..."
	}
	return digest
}

func consumerView(x *wire.ConsumerView, terminal bool) output.View {
	machineTrust, overallTrust := "  trust", "trust"
	if terminal {
		machineTrust, overallTrust = "  machine state", "overall trust"
	}
	v := output.View{Value: x, Names: []string{x.Name}}
	v.AddField("consumer", x.Name)
	v.AddField("class", string(x.Class))
	v.AddField("owner", x.Owner)
	v.AddField("contact", x.Contact)
	v.AddField("confirmations live", x.Lifetime.String())
	if x.Ephemeral {
		v.AddField("ephemeral", "true")
	}
	addProbeOptions(&v, x)
	if x.EnrolmentExpiresAt != 0 {
		v.AddField("enrolment", "waits until "+output.Time(x.EnrolmentExpiresAt))
	}
	if x.RetiredAt != 0 {
		v.AddField("retired", output.Time(x.RetiredAt)+" by "+string(x.RetiredBy))
	}
	for _, k := range x.Keys {
		v.AddField("key "+k.Key, fmt.Sprintf("%s: %d of %d instances have %s", x.StateOf(&k), k.Confirmed, k.Expect, digestText(k.Digest, terminal)))
		if k.FailedProbes > 0 {
			v.AddField("  failed probes", fmt.Sprintf(failedProbesText(terminal), k.FailedProbes))
		}
		v.AddField("  unproven algorithm", string(k.UnprovenAlgorithm))
		for _, i := range k.Instances {
			state := "until " + output.Time(i.ExpiresAt)
			if i.LapsedAt != 0 {
				state = "lapsed " + output.Time(i.LapsedAt)
			}
			if i.RetiredAt != 0 {
				state = "retired " + output.Time(i.RetiredAt)
			}
			if i.Weak {
				state += ", known from its fetches only"
			}
			v.AddField("instance "+i.Instance, fmt.Sprintf("%s, %d kids, %d proven, %s", digestText(i.Digest, terminal), len(i.KIDs), len(i.Proven), state))
			addProbeResults(&v, i, terminal)
			if i.Trust != "" {
				detail := i.TrustDetail
				if terminal && i.Trust == x.Trust && strings.Contains(x.TrustDetail, detail) {
					detail = "" // the last line has it
				}
				v.AddField(machineTrust, trustWithDetail(i.Trust, detail))
			}
		}
	}
	for _, w := range x.Waivers {
		v.AddField("waiver", fmt.Sprintf("gate %s of %s version %d until %s by %s: %s", w.Gate, w.Key, w.Version, output.Time(w.Until), w.By, w.Comment))
	}
	v.AddField(overallTrust, trustWithDetail(x.Trust, x.TrustDetail))
	return v
}
