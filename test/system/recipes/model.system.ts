/**
 * Runs the model recipe with fastText. Each version is a tiny classifier whose only label is its number, in the layout of
 * the Hugging Face cache. One process runs from the first deployment to the end.
 */
import { expect, test } from "vitest";
import { type RunningProcess, until } from "../../support/rig/child-processes.ts";
import { SERVICE_USER } from "./machine.ts";
import { runRecipe } from "./scenario.ts";

const trainingOf = (version: number): string => `mkdir -p cache/blobs cache/snapshots/${version}
  echo "__label__${version} plum" > samples.txt
  fasttext supervised -input samples.txt -output cache/blobs/${version} -dim 2 -epoch 1 -thread 1
  ln -s ../../blobs/${version}.bin cache/snapshots/${version}/model.bin`;

test("each run of fastText loads the current model, and a long run keeps its version until it ends", async () => {
  let longRun: RunningProcess;
  const { failures } = await runRecipe("127.0.227", {
    heading: "A model",
    name: "model",
    locksFirstVersion: true,
    async build({ machine, page }, version) {
      await machine.outputOf(trainingOf(version));
      await machine.outputOf(`SNAPSHOT=cache/snapshots/${version}; ${page.command("SNAPSHOT")}`);
    },
    async start({ machine, page }) {
      const script = "/usr/local/bin/classify";
      machine.install(script, `#!/bin/sh\n${page.command("fasttext")}\n`);
      // The process holds its own input open, so it waits for more lines.
      await machine.outputOf("mkfifo -m 666 input");
      longRun = machine.start(`${script} <> input`, SERVICE_USER);
      await machine.outputOf("echo plum > input");
      await until("the long run has loaded its model", () => longRun.log().includes("__label__1"));
    },
    async request({ machine }) {
      return (await machine.outputOf("echo plum | classify", SERVICE_USER)).replace("__label__", "");
    },
    async finish({ machine }) {
      const itsModel = `/proc/${longRun.pid}/cwd/model.bin`;
      expect(await machine.outputOf(`echo plum | fasttext predict ${itsModel} -`)).toBe("__label__1");
      await longRun.stop("SIGTERM");
    },
  });
  expect(failures).toEqual([]);
});
