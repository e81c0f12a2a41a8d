package consumercmd

import (
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// NewCmdConsumer returns the consumer command group.
func NewCmdConsumer() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "consumer",
		Category: cmdutil.CategoryKeys,
		Summary:  "register verifiers and track which public keys they have loaded",
		Description: `
			A consumer is a service that verifies a key's signatures and is registered with
			Chancery. It reports which public keys it has loaded. By default, a rotation waits until
			every consumer has loaded the new public keys.`,
		Subcommands: []*cmdutil.Command{
			newCmdConsumerRegister(),
			newCmdConsumerList(),
			newCmdConsumerShow(),
			newCmdConsumerEnrol(),
			newCmdConsumerConfirm(),
			newCmdConsumerRun(),
			newCmdConsumerRetire(),
			newCmdConsumerWaive(),
		},
	}
}

func newCmdConsumerRetire() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "retire",
		Args:    "NAME",
		Summary: "unregister a verifier so that rotations no longer wait for it",
		Description: `
			With --instance, the verifier stays registered. Revocations stop waiting for that machine
			and list it as excused, until it reports again.`,
		Examples: []string{
			"chancery consumer retire eu --comment 'the region was closed'",
			"chancery consumer retire eu --instance web-02 --comment scrapped",
		},
		Flags: []cmdutil.Flag{
			cmdutil.String("instance", "retire only the machine `NAME`"),
			cmdutil.CommentFlag(),
			operation.ApprovalWaitFlag(),
			operation.BreakGlassFlag(),
		},
		Complete: []cmdutil.Completer{consumerNames},
		Mutates:  true,
		Sentence: "Retired consumer {name}",
		Run:      runConsumerRetire,
	}
}

func runConsumerRetire(s *cmdutil.Session) error {
	r := wire.RetireConsumer{Comment: s.String("comment")}
	if s.IsSet("instance") {
		r.Instance = new(s.String("instance"))
		s.Sentence, s.Object = "Retired machine {name}", *r.Instance+" of consumer "+s.Arg(0)
	}
	return operation.RunAndWait(s, cmdutil.WithName(s, (*client.Client).RetireConsumer, r))
}

func newCmdConsumerWaive() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "waive",
		Args:    "NAME",
		Summary: "let a rotation continue without waiting for one verifier",
		Examples: []string{
			"chancery consumer waive eu --key web --version 2 --comment 'the region is down'",
		},
		Flags: []cmdutil.Flag{
			cmdutil.String("key", "unblock the rotation of `KEY`").Required().Complete(cmdutil.KeyNames),
			cmdutil.Uint64("version", "let key version `N` be activated or withdrawn without waiting for this verifier").Required(),
			cmdutil.Enum("gate", "stop waiting for this verifier before the rotation step `GATE`", lifecycle.Gates...).
				Lenient().Default(string(lifecycle.GateActivate)),
			cmdutil.String("for", "keep the waiver in effect for `DURATION`").DefaultText("7d"),
			cmdutil.CommentFlag().Required(),
			operation.ApprovalWaitFlag(),
			operation.BreakGlassFlag(),
		},
		Complete: []cmdutil.Completer{consumerNames},
		Mutates:  true,
		Sentence: "Waived the wait for consumer {name}",
		Run:      waiveConsumer,
	}
}

func waiveConsumer(s *cmdutil.Session) error {
	w := wire.WaiveConsumer{Key: s.String("key"), Version: s.Uint64("version"), Gate: lifecycle.Gate(s.String("gate")), Comment: s.String("comment")}
	var err error
	if w.For, err = s.Milliseconds("for"); err != nil {
		return err
	}
	return operation.RunAndWait(s, cmdutil.WithName(s, (*client.Client).WaiveConsumer, w))
}

var consumerNames = cmdutil.RequestCompleter((*client.Client).Consumers, func(l *wire.ConsumerList) (names []string) {
	for _, c := range l.Items {
		names = append(names, c.Name)
	}
	return names
})
