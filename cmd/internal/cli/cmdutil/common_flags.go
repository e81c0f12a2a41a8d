package cmdutil

import "github.com/chancery-project/chancery/fsm/lifecycle"

// OverridesFlag is the name of a global flag. The flags after it replace those before it, so that a
// service unit can append the user's options to its own.
const OverridesFlag = "overrides"

// PublicFlag selects the listeners that serve signed statuses.
func PublicFlag() Flag {
	return StringSlice("public", "check the revocation status at a node's public `URL`, which needs no credentials").
		SessionEnv("CHANCERY_PUBLIC").SparseList()
}

// CommentFlag records a comment in the log.
func CommentFlag() Flag {
	return Text("comment", "record `TEXT` as a comment in the event log").AllowEmpty()
}

// ProposalCommentFlag is --comment for changes whose comment is stored only in a proposal.
func ProposalCommentFlag() Flag {
	return Text("comment", "show `TEXT` to approvers if the change requires approval").AllowEmpty()
}

// LimitFlag sets the page size of ListAll.
func LimitFlag() Flag { return Int("limit", "return at most `N` items", 0) }

// CursorFlag selects the page of ListAll.
func CursorFlag() Flag {
	return String("cursor", "fetch the next page, using the `CURSOR` that the previous page printed").AllowEmpty()
}

// YesFlag skips Session.Confirm.
func YesFlag() Flag { return Bool("yes", "skip the confirmation prompt").Alias("y") }

// IdentityFlag selects the key for Session.OpenBackup.
func IdentityFlag() Flag {
	return InputFile("identity", "decrypt backups with the private key in `FILE`")
}

// CACertFlag makes Session.ReadCertificate select the CA certificate in a file.
func CACertFlag() Flag {
	return Bool("ca-cert", "if the file contains a chain, use its CA certificate instead of the leaf")
}

// RevocationReasonFlag is the flag that Session.RevocationReason validates and reads.
func RevocationReasonFlag() Flag {
	return Enum("reason", "set the revocation `REASON`", lifecycle.Reasons...).Lenient()
}

// AlgorithmFlag selects one of the given algorithms. It also accepts OpenSSL's curve names.
func AlgorithmFlag(algorithms ...lifecycle.Algorithm) Flag {
	const es256, es384 = string(lifecycle.ES256), string(lifecycle.ES384)
	return Enum("alg", "sign with `ALGORITHM`", algorithms...).Default(es256).Synonyms(map[string]string{
		"P-256": es256, "prime256v1": es256, "secp256r1": es256,
		"P-384": es384, "secp384r1": es384,
		"Ed25519": string(lifecycle.EdDSA),
	})
}
