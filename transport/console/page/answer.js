// Cards that answer one question, such as "What must be renewed?".
//
// An answer has a kind (red, amber or ok) and a short text. It may also have a note, rows, a link
// to the whole list, and the warnings of its response. If it could not be read, unknown is set.

const rowsPerCard = 3;

const unknownAnswer = why => ({ kind: 'amber', unknown: true, text: 'Unknown', note: why });

// attempt calls read(path), and returns its value or a sentence about the failure, so that one
// failed request does not hide the rest of a page.
async function attempt(read, path) {
  try {
    const value = await read(path);
    return value ? { value } : { failure: 'Your roles do not allow you to read this, or the node does not provide it.' };
  } catch (e) {
    if (e.status === 401) throw e;
    return { failure: e instanceof Refused ? 'The request failed: ' + e.message : failureText(e) };
  }
}

const answerRow = (kind, ...content) => h('li', {}, mark(kind), h('div', {}, content));

function answerCard(question, answer) {
  const warnings = [...new Set(answer.warnings)];
  return h('div', { class: { red: 'no', ok: 'yes' }[answer.kind] || 'open' },
    h('h2', {}, question),
    h('p', {}, answer.text),
    answer.note && h('p', {}, answer.note),
    answer.rows?.length > 0 && h('ul', { class: 'worst' }, answer.rows),
    answer.link && h('p', { class: 'after' }, answer.link),
    warnings.length > 0 && h('ul', { class: 'limits' }, warnings.map(w => h('li', {}, timed(capital(w))))));
}
