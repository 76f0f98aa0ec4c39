/** The codes of problems with the applications that read a path, which are no fault of its version. */
import { define, withRemedy } from "./definition.ts";

const DEPLOY_AGAIN = "deploy the same build again, which runs them";

export const SERVICE_CODES = {
  service_down: define(
    { "service NAME": ["current_version", "stale_service"] },
    ["service", "detail", "command"],
    ({ service, detail, command }) =>
      withRemedy(
        `${service} is ${detail}`,
        `read its log with \`${command}\`, and start it or deploy a corrected version`,
      ),
  ),
  repair_hook_failed: define(
    { "hooks of PATH": ["current_version", "stale_service"] },
    ["image", "detail"],
    ({ image, detail }) =>
      withRemedy(
        `the services or the \`after\` hook failed after a repair of ${image.slice(0, 8)}: ${detail}`,
        `fix the cause, and ${DEPLOY_AGAIN}`,
        "; ",
      ),
  ),
  repair_without_hooks: define(
    { "hooks of PATH": ["current_version", "stale_service"] },
    ["image"],
    ({ image }) =>
      withRemedy(
        `${image.slice(0, 8)} was repaired more than once, so the services and the \`after\` hook did not run again`,
        `stop any program from writing into the path, and ${DEPLOY_AGAIN}`,
      ),
  ),
} as const;
