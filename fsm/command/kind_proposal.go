package command

// Kinds of the commands that exist only for approvals.
const (
	KindOpenChangeSet    Kind = 185
	KindAuthorizeBinding Kind = 186
)

func init() {
	row := registry[KindOpenProposal]
	row.format = Format10
	row.name, row.new = "OpenChangeSet", func() Body { return new(OpenChangeSet) }
	registry[KindOpenChangeSet] = row
	row.name, row.new = "AuthorizeBinding", func() Body { return new(AuthorizeBinding) }
	registry[KindAuthorizeBinding] = row
}
