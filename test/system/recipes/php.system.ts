/** Runs the PHP recipe with nginx and php-fpm, which has Debian's `php.ini` and therefore opcache. */
import { readdirSync } from "node:fs";
import { expect, test } from "vitest";
import { SERVICE_USER } from "./machine.ts";
import { type Recipe, runRecipe, writeBuild } from "./scenario.ts";

const NET = "127.0.219";

const PHP: Recipe = {
  heading: "PHP",
  name: "app",
  build: ({ machine }, version) =>
    writeBuild(machine, {
      "public/index.php": `<?php
        if (!opcache_get_status(false)["opcache_enabled"]) exit("opcache is off");
        usleep(50000);
        $library = require __DIR__ . "/../library.php";
        echo "${version} $library ", file_get_contents(__DIR__ . "/../data.txt");`,
      "library.php": `<?php return ${version};`,
      "data.txt": `${version}`,
    }),
  start({ machine }) {
    machine.install(
      "/run/php/php-fpm.conf",
      `[global]\nerror_log = ${machine.scratch}/php-fpm.log\n[www]\nuser = ${SERVICE_USER}\n` +
        `listen = /run/php/php-fpm.sock\nlisten.owner = ${SERVICE_USER}\npm = static\npm.max_children = 2\n`,
    );
    const program = readdirSync("/usr/sbin").find((name) => name.startsWith("php-fpm")) ?? "php-fpm";
    // By default, opcache ignores files for their first two seconds, which is longer than a version lives here.
    machine.start(`${program} -F -d opcache.file_update_protection=0 -y /run/php/php-fpm.conf`);
    machine.startNginx();
  },
  request: ({ machine }) => machine.request("/some/page"),
};

test("php-fpm fails no request, without any reload", async () => {
  expect((await runRecipe(NET, PHP)).failures).toEqual([]);
});

test("php-fpm mixes two versions without the versions directory", async () => {
  expect((await runRecipe(NET, PHP, false)).failures).toContainEqual(expect.stringMatching(/^\d+ \d+ \d+$/));
});
