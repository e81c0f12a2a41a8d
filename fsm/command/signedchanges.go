package command

// RequireSignatures sets signed_changes=required in an upgraded cluster whose callers all sign.
type RequireSignatures struct{}

// Kind implements Body.
func (*RequireSignatures) Kind() Kind { return KindRequireSignatures }

// Check implements Body.
func (*RequireSignatures) Check() error { return nil }
