package acme

import "context"

// VerifyRead verifies a POST-as-GET request (RFC 8555 section 6.3) for a resource that any account
// may read.
func (d *Service) VerifyRead(ctx context.Context, m Message) error {
	s, err := d.verifyAccount(ctx, &m)
	if err != nil {
		return err
	}
	return s.onlyReads("this resource")
}

// VerifyOwnerRead is like VerifyRead for a resource that belongs to one account.
func (d *Service) VerifyOwnerRead(ctx context.Context, m Message, account string) error {
	s, err := d.verifyAccount(ctx, &m)
	if err != nil {
		return err
	}
	if s.account.ID != account {
		return refuse(Unauthorized, "this resource belongs to another account")
	}
	return s.onlyReads("this resource")
}
