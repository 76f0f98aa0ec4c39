import { runExample } from "../harness.js";

const SHOW_PAGE = "curl -s http://web1/";

await runExample(import.meta.dirname, { curl: "curl", flock: "util-linux" }, async (example) => {
  const showRelease = async (number) => {
    await example.waitFor("http://web1/", (body) => body.startsWith(`Code of release ${number}`));
    await example.run(SHOW_PAGE);
  };

  example.heading("Deploy the application, and start it on web1.");
  await example.run("ciruela sync --concise");
  const pid = await example.serve(1, "node supervise.mjs /srv/ciruela/app/current server.mjs");
  await showRelease(1);

  example.heading(
    "Deploy release 2. Until it is reloaded, the application reads only the files of release 1.",
  );
  await example.run("sed -i 's/RELEASE = 1/RELEASE = 2/; s/release 1/release 2/' app/*");
  await example.run("ciruela sync --concise");
  await showRelease(1);

  example.heading(
    "Start `ciruela watch`, which reloads it now and after each deployment. The port stays open.",
  );
  example.runInBackground(1, `ciruela watch -d /srv/ciruela/app/current -- sh -c 'kill -HUP ${pid}'`);
  await showRelease(2);

  example.heading("Roll back.");
  await example.run("ciruela rollback --concise");
  await showRelease(1);

  example.heading("The servers reject a syntax error, so the application keeps running.");
  await example.run("echo '}' >> app/server.mjs");
  await example.run("ciruela sync --concise", { status: 3 });
  await showRelease(1);
});
