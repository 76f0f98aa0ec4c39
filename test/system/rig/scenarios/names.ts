/** The names of the crash scenarios. The release check runs each as a part of its own, because each takes minutes. */
export const SCENARIO_NAMES = [
  "upload",
  "replace",
  "removal",
  "start",
  "start_old",
  "start_replace",
  "start_upload",
  "start_removal",
] as const;
