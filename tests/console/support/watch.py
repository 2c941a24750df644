"""Collects what must not happen in a browser: errors, dialogs, policy violations and requests to other hosts."""

import re

REPORT_VIOLATIONS = "addEventListener('securitypolicyviolation', (it) => console.error(`CSP ${it.violatedDirective}`))"


class Watch:
    def __init__(self):
        self.events, self.provoked = [], []

    def attach(self, context, origin):
        note = self.events.append
        context.add_init_script(REPORT_VIOLATIONS)
        context.on("console", lambda message: message.type in ("error", "warning") and note(message.text))
        context.on("weberror", lambda event: note(f"page error: {event.error}"))
        context.on("dialog", lambda dialog: note(f"dialog: {dialog.message}") or dialog.dismiss())
        context.on("request", lambda it: it.url.startswith(f"{origin}/") or note(f"foreign request: {it.url}"))

    def allow_status(self, status):
        self.provoked.append(f"Failed to load resource: the server responded with a status of {status}")

    def allow_outage(self):
        self.allow_status(503)
        self.provoked.append("Failed to load resource: net::ERR_(CONNECTION|EMPTY_RESPONSE|INCOMPLETE_CHUNKED|SOCKET)")

    def problems(self):
        return [event for event in self.events if not any(re.match(allowed, event) for allowed in self.provoked)]
