// Verifies the JWTs on stdin, one per line, with the JWKS in a file. It prints a line for each, and
// exits with 1 if it rejected any.
import { readFileSync } from 'node:fs'
import { createInterface } from 'node:readline'
import { createLocalJWKSet, jwtVerify } from 'jose'

for await (const token of createInterface({ input: process.stdin })) {
  try {
    await jwtVerify(token, createLocalJWKSet(JSON.parse(readFileSync(process.argv[2]))))
    console.log('valid')
  } catch (e) {
    console.log(e.message)
    process.exitCode = 1
  }
}
