/** Builds the last release, and replaces the snapshot of its stored data. Run it after adding a commit to `RELEASES`. */
import { writeFileSync } from "node:fs";
import { writeFileTree } from "../../support/rig/cluster-rig.ts";
import { buildRelease, RELEASES } from "../interop/harness/build-old-release.ts";
import { createServer, RESPONSES } from "./snapshot.ts";

const release = RELEASES.at(-1) ?? "";
const built = await buildRelease(release);
if (!built.ok) throw new Error(built.why);
const { rig, run, start, describePaths, pack } = await createServer(built.programs, 0);
try {
  await start();
  for (const page of ["first", "second"]) {
    writeFileTree(rig.path(page), { page, [`assets/${page}.js`]: page });
    const image = (await run(`sync --replace ${page}:/site/edited --message ${page}`)).at(-1)?.["image"];
    await run(`sync --replace ${page}:/site/retained --retain /assets/`);
    await run(`approve -d /prod/current --version ${String(image)}`, "approver");
    await run("promote --from /site/edited --to /prod/current");
  }
  await run("put-file -d /site/edited -s first/page -f /copy");
  await run("sync --replace first:/site/deleted");
  await run("delete -d /site/deleted --message Moved");
  await run("sync --replace first:/site/preview --expires 1h");
  writeFileSync(RESPONSES, `${JSON.stringify({ release, paths: await describePaths() }, null, 2)}\n`);
  await rig.stop(1);
  pack();
} finally {
  await rig.close();
}
