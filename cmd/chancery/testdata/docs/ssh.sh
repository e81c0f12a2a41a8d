unset SSH_AGENT_PID
trap 'stop_agent $SSH_AGENT_PID' EXIT
. "$TESTDATA/layout.sh"
export GIT_AUTHOR_NAME=Carol GIT_AUTHOR_EMAIL=carol@example.com
export GIT_COMMITTER_NAME=Carol GIT_COMMITTER_EMAIL=carol@example.com

check_logins() {
	local sign=(chancery --context ./carol.context ssh sign people --public-key id_ed25519.pub)
	refused 'carol may not log in as root' "${sign[@]}" --login root
	"${sign[@]}" --login deploy
}
