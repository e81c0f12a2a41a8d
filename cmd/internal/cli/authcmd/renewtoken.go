package authcmd

import (
	"fmt"
	"os"
	"strings"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/client/config"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// renewToken replaces the caller's API token, in its token file or context file.
//
// The caller may have no other credential. So the new token is complete in FILE.new before FILE changes.
func renewToken(s *cmdutil.Session) error {
	conn, err := s.Client()
	if err != nil {
		return err
	}
	former, err := ownAPIToken(s, conn)
	if err != nil {
		return err
	}
	cluster, err := conn.Cluster(s.Ctx)
	if err != nil {
		return err
	}
	lifetime := lifecycle.Milliseconds(former.ExpiresAt.Instant() - former.Created.At.Instant())
	req := wire.CreateToken{Principal: former.Principal, Label: former.Label, TTL: min(lifetime, cluster.Settings.MaxTokenTTL)}

	path := s.Profile.TokenFile
	t, err := replaceToken(s, path, req)
	if err != nil {
		return err
	}
	t.Secret, t.PrivateKey = "", ""
	v := output.View{Value: t, Names: []string{t.Principal}, Summary: s.Summary(t.Principal)}
	v.AddField("principal", t.Principal)
	v.AddField("token", t.ID)
	v.AddField("file", path)
	v.AddField("until", output.Time(t.ExpiresAt))
	v.AddField("former token", former.ID+", valid until "+output.Time(former.ExpiresAt))
	addToken(v.Summary, t)
	v.Summary.AddField("File", path)
	v.Summary.Next = output.Step{Label: "If nothing else uses the former token, revoke it", Command: "chancery token revoke " + former.ID}
	return s.Print(v)
}

// ownAPIToken returns the token that authenticates the caller. A login is an error.
func ownAPIToken(s *cmdutil.Session, conn *client.Client) (*wire.Token, error) {
	me, err := conn.WhoAmI(s.Ctx)
	if err != nil {
		return nil, err
	}
	for cursor := ""; ; {
		page, err := conn.Tokens(s.Ctx, client.Query(wire.QueryActor, me.Principal), client.Page(wire.MaxListLimit, cursor))
		if err != nil {
			return nil, err
		}
		for _, t := range page.Items {
			if t.ID == string(me.TokenID) && t.Label != command.LoginLabel {
				return &t, nil
			}
		}
		if cursor = string(page.Next); cursor == "" {
			return nil, cmdutil.Usagef("%s does not contain an API token: to renew a login, run chancery login", s.Profile.TokenFile)
		}
	}
}

// replaceToken creates a token, and stores it and its signing key in place of those at path.
func replaceToken(s *cmdutil.Session, path string, req wire.CreateToken) (*wire.CreatedToken, error) {
	var contextFile *config.File
	if s.ContextFileToken() != nil {
		content, err := config.ReadFile(path)
		if err != nil {
			return nil, err
		}
		contextFile = &content
	} else if !mayHoldTokenKey(s, path+config.TokenKeySuffix) {
		return nil, cmdutil.Usagef("%s is needed for the new token's signing key, but contains something else: move it aside", path+config.TokenKeySuffix)
	}
	staged := path + ".new"
	file, err := cmdutil.NewSecretFile(staged)
	if err != nil {
		return nil, err
	}
	defer file.Close()

	ctx, cancel := withGracePeriod(s.Ctx, tokenGracePeriod)
	defer cancel()
	t, err := makeToken(ctx, s, s.Conn, req)
	if err != nil {
		return nil, err
	}
	if t.Secret == "" {
		return nil, secretLostError(t)
	}
	text, hasKeyFile := t.Secret, contextFile == nil && t.PrivateKey != ""
	if contextFile != nil {
		contextFile.Token, contextFile.SigningKey = t.Secret, config.TokenKey(t.PrivateKey)
		text = strings.TrimSuffix(contextFile.Encode(), "\n")
	}
	if hasKeyFile {
		if err := tokenKeyFile(staged + config.TokenKeySuffix).write(t); err != nil {
			return nil, err
		}
	}
	if err := file.Write(text, "chancery token revoke "+t.ID); err != nil {
		return nil, err
	}
	if op := t.Approval; op != nil && op.Status == wire.PendingApproval {
		return nil, fmt.Errorf("%w; after the approval, use the new token in %s", operation.PendingApprovalError(op), staged)
	}
	if hasKeyFile {
		if err := os.Rename(staged+config.TokenKeySuffix, path+config.TokenKeySuffix); err != nil {
			return nil, fmt.Errorf("replace the signing key: %w; the new token is in %s", err, staged)
		}
	}
	if err := os.Rename(staged, path); err != nil {
		return nil, fmt.Errorf("replace the token: %w; move %s to %s yourself", err, staged, path)
	}
	return t, nil
}
