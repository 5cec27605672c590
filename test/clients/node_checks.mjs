// test/e2e/clients/client_packages.py puts this in place of the last line of the manual's Node.js program.
/* global client, consistency, InterceptingCall */

import assert from "assert";

// Reads a key, and returns the consistency in the trailers. A read without Coppice's metadata has none.
async function served(options) {
  let trailers;
  const recorder = (call, nextCall) => new InterceptingCall(nextCall(call), {
    start: (metadata, _, next) => next(metadata, {
      onReceiveStatus(status, pass) {
        trailers = status.metadata;
        pass(status);
      },
    }),
  });
  await client.get("/app/colour").options({ interceptors: [recorder, ...options.interceptors] }).string();
  return trailers.get("coppice-served-consistency")[0];
}

async function check() {
  assert.equal(await served(consistency("bounded", "500ms")), "bounded");
  assert.equal(await served({ interceptors: [] }), undefined, "a plain read has an earlier read's metadata");
  assert.equal(await served(consistency("serializable")), "serializable");
  assert.equal(await served(consistency("linearizable")), "linearizable");
  await assert.rejects(served(consistency("bounded")), /needs coppice-max-staleness/);
}

check().finally(() => client.close());
