unset SSH_AGENT_PID
trap 'stop_agent $SSH_AGENT_PID' EXIT
. "$TESTDATA/layout.sh"
ssh-keygen -q -t ed25519 -N '' -f id_ed25519
ssh-keygen -q -t ed25519 -N '' -f ssh_host_ed25519_key
git init -q
git config user.name Carol
git config user.email carol@example.com

check_logins() {
	local sign=(chancery ssh sign people --token-file carol.token --public-key id_ed25519.pub)
	refused 'carol may not log in as root' "${sign[@]}" --login root
	"${sign[@]}" --login deploy
}
