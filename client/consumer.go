package client

import (
	"context"
	"net/http"

	"github.com/chancery-project/chancery/transport/wire"
)

// RegisterConsumer registers a verifier. Only this answer contains its enrolment token.
func (c *Client) RegisterConsumer(ctx context.Context, r wire.RegisterConsumer, opts ...Option) (*wire.ConsumerRegistration, error) {
	return c.sendRegistration(ctx, http.MethodPost, wire.PathConsumers, r, opts)
}

// ChangeConsumer replaces the registration of a verifier and needs IfMatch. With Enrol it
// also makes a new enrolment token.
func (c *Client) ChangeConsumer(ctx context.Context, name string, r wire.RegisterConsumer, opts ...Option) (*wire.ConsumerRegistration, error) {
	return c.sendRegistration(ctx, http.MethodPut, wire.Path(wire.PathConsumer, name), r, opts)
}

// Consumers lists the registered verifiers, and unregistered clients that fetch keys. Filter:
// wire.QueryKey.
func (c *Client) Consumers(ctx context.Context, opts ...Option) (*wire.ConsumerList, error) {
	return one[wire.ConsumerList](ctx, c, wire.PathConsumers, opts)
}

// Consumer returns one verifier with everything that its instances have confirmed.
func (c *Client) Consumer(ctx context.Context, name string, opts ...Option) (*wire.ConsumerView, error) {
	return one[wire.ConsumerView](ctx, c, wire.Path(wire.PathConsumer, name), opts)
}

// RetireConsumer ends the registration of a verifier. Rotations no longer wait for it.
func (c *Client) RetireConsumer(ctx context.Context, name string, r wire.RetireConsumer, opts ...Option) (*wire.Operation, error) {
	return c.operate(ctx, wire.PathRetireConsumer, name, r, opts)
}

// WaiveConsumer lets one version pass one gate without a verifier's confirmation.
func (c *Client) WaiveConsumer(ctx context.Context, name string, w wire.WaiveConsumer, opts ...Option) (*wire.Operation, error) {
	return c.operate(ctx, wire.PathWaiveConsumer, name, w, opts)
}

// EnrolConsumer exchanges an enrolment token for a bearer token. It needs no credential.
func (c *Client) EnrolConsumer(ctx context.Context, name string, e wire.Enrol, opts ...Option) (*wire.Enrolled, error) {
	return c.sendEnrolment(ctx, wire.Path(wire.PathEnrolConsumer, name), e, opts)
}

// CanaryChallenge asks for test signatures, with which an instance proves that it has loaded
// the public keys. Most callers use Client.Confirm instead.
func (c *Client) CanaryChallenge(ctx context.Context, consumer, key, instance string, opts ...Option) (*wire.CanaryChallenge, error) {
	return one[wire.CanaryChallenge](ctx, c, wire.Path(wire.PathCanaryChallenge, consumer), append(opts, c.allowBacklog, Query(wire.QueryKey, key), Query(wire.QueryInstance, instance)))
}

// ConfirmTrustSet reports what an instance has loaded. Most callers use Client.Confirm
// instead.
func (c *Client) ConfirmTrustSet(ctx context.Context, consumer string, s wire.ConfirmTrustSet, opts ...Option) (*wire.Confirmed, error) {
	opts = append(opts, staysAtBusyNode)
	if s.Probe == nil { // the leader dates a probe by its arrival, so waiting would make it seem newer
		opts = append(opts, c.allowBacklog)
	}
	done, err := send[wire.Confirmed](ctx, c, http.MethodPost, wire.Path(wire.PathConfirmations, consumer), s, opts)
	if err != nil {
		return nil, err
	}
	c.fleetSize.Store(int64(max(done.Expect, done.Confirmed)))
	return done, nil
}

// EndReport makes the report of one machine of an ephemeral consumer expire now. Call it only after the
// service has stopped verifying, because revocations no longer wait for the machine.
func (c *Client) EndReport(ctx context.Context, consumer string, r wire.EndReport, opts ...Option) (*wire.ReportEnded, error) {
	return send[wire.ReportEnded](ctx, c, http.MethodPost, wire.Path(wire.PathEndReport, consumer), r, opts)
}
