// What keeps a page true: the stream of events, and status every two seconds. Leases and
// freshness are no events.

const ended = 'The session has ended.';
let status = null, lastEvent = '', lost = false, streaming = false;
let failingSince = 0; // when a refresh of the page first failed
let unreachable = false; // the last request for status got no response from the node
const tooOld = 10e3; // the state of a node that works is a second old
const visible = () => document.visibilityState === 'visible';
const pause = ms => new Promise(done => setTimeout(done, ms));

async function readStatus() {
  try {
    status = await request('/v1/status', { signal: AbortSignal.timeout(tooOld) });
    unreachable = false;
  } catch (e) {
    unreachable = e instanceof Unanswered || (e.status >= 500 && !e.code); // without a code, a proxy has responded
    throw e;
  }
  answers.set('status', { value: status, old: false });
  lastEvent ||= status.position.epoch + '-' + status.position.index; // the stream goes on from here
}

// watchStatus asks as long as somebody looks, more often while a right is being withdrawn.
async function watchStatus() {
  for (let round = 1; ; round++) {
    await pause(status?.open_fences.length ? 500 : 2000);
    if (!visible() || !me) continue;
    const before = status?.position;
    try {
      await readStatus();
    } catch (e) {
      if (!me) continue; // the user has signed out meanwhile
      if (e.status === 401) signedOut(ended);
      age();
      if (unreachable) show(true);
      continue;
    }
    if (!me) continue;
    if (!streaming && before?.index !== status.position.index) outdated(() => true);
    outdated(path => path.startsWith('issuers')); // outages and CRL expiry produce no events
    if (round % 5 === 0) outdated(path => changesSilently(path) && answers.get(path)?.value !== null);
    if (unfinished) outdated(path => path === unfinished);
    age();
    show(true);
  }
}

// age says how old this page's truth is. What is too old claims nothing: its green goes.
function age() {
  const asOf = status && Math.min(Date.parse(status.as_of), failingSince || Infinity), old = !status || unreachable || now() - asOf > tooOld;
  document.body.classList.toggle('old', old);
  const line = document.getElementById('old');
  line.hidden = !old || !status;
  if (line.hidden) return;
  patchAll(line, [unreachable && [b(unreachableHeadline()), ' ', otherConsoles()], 'No newer state than that of ', b(utc(asOf)), '. What has changed since is not on this page.']);
}

const unreachableHeadline = () => status.answered_by + ' does not answer.';

// otherConsoles links to this page on the other nodes, each of which has its own sign-in.
function otherConsoles() {
  const others = nodesByName(status).filter(n => n.node !== status.answered_by && n.status === 'member');
  const link = (n, i) => [i > 0 && ', ', h('a', { href: `https://${n.api_addr}/console/${location.hash}` }, n.node)];
  return others.length > 0 && ['Open this page on ', others.map(link), '. '];
}

// watchEvents reads the stream with fetch: it brings the cookie, goes on where it broke off,
// and gives every kind of event to one reader.
async function watchEvents() {
  for (;;) {
    if (me && visible()) {
      try { await follow(); } catch { /* the line broke: status tells how old the page is */ }
      streaming = false;
    }
    await pause(1000);
  }
}

let stream; // ends while nobody looks: browsers open few connections to a host

async function follow() {
  const headers = { Accept: 'text/event-stream', ...(lastEvent && { 'Last-Event-Id': lastEvent }) };
  stream = new AbortController();
  const r = await fetch('/v1/events', { headers, cache: 'no-store', signal: stream.signal });
  if (!r.ok) { lastEvent = ''; lost = true; await pause(5000); return; } // the place where it broke off may be gone
  const reader = r.body.pipeThrough(new TextDecoderStream()).getReader();
  streaming = true;
  if (lost && outdated(() => true)) soon(); // of what came before the stream nothing is known
  lost = false;
  for (let text = ''; ;) {
    const { value, done } = await reader.read();
    if (done) return;
    const blocks = (text + value).split('\n\n');
    text = blocks.pop();
    for (const block of blocks) take(block);
  }
}

function take(block) {
  const field = name => block.split('\n').find(line => line.startsWith(name + ': '))?.slice(name.length + 2);
  lastEvent = field('id') || lastEvent;
  const data = field('data');
  if (data && outdated(path => concerns(JSON.parse(data), path))) soon();
}

// soon brings the page up to date, at most once a second however much happens.
let due = 0, refreshed = 0;
function soon() { due ||= setTimeout(() => { due = 0; refreshed = Date.now(); show(true); }, Math.max(150, refreshed + 1000 - Date.now())); }
