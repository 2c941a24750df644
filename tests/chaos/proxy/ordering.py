"""Decides when a held request reaches its broker.

A held request is delivered inside its producer's next transaction, right after that has written a record. TV2 must
reject it there, because each transaction has its own epoch. TV1 cannot tell it from a request of the running
transaction unless the epoch has changed, so for one TV1 epoch the proxy maintains two invariants:

- a request of one transaction is answered before the next transaction adds anything;
- a request that adds to a transaction is answered before EndTxn is forwarded.

A late Produce or TxnOffsetCommit thus still arrives after EndTxn, where verification must reject it (KIP-890 part 1).
The invariants also cover requests that a client has abandoned and that TCP delivers after a network fault."""

import asyncio
from collections import defaultdict
from dataclasses import dataclass, field

# The running transaction waits at most this many seconds for the responses to late requests.
LATE_RESPONSE_WAIT = 1


@dataclass
class _Epoch:
    """The state of one producer id and epoch. Only TV1 runs more than one transaction in it."""

    transactions: int = 0
    has_ended: bool = False
    unanswered: set = field(default_factory=set)
    turn: asyncio.Lock = field(default_factory=asyncio.Lock)


class Ordering:
    """Tracks transactions and held requests. `protects_tv1=False` lifts the invariants."""

    def __init__(self, protects_tv1, note):
        self.protects_tv1, self.note = protects_tv1, note
        self.epochs, self.held = defaultdict(_Epoch), []

    async def admit(self, request):
        """Assigns a request to its transaction, and returns when it may be forwarded."""
        epoch = self.epochs[request.producer]
        if request.is_add and epoch.has_ended:
            epoch.transactions += 1
            epoch.has_ended = False
        epoch.has_ended |= request.api == "EndTxn"
        request.transaction = (*request.producer, epoch.transactions)
        if self.protects_tv1 and request.is_tv1 and (request.is_add or request.api == "EndTxn"):
            async with epoch.turn:
                self.release(lambda held: _must_precede(held, request))
                while epoch.unanswered:
                    await asyncio.wait(epoch.unanswered)

    def track(self, request, response):
        """Registers the future response of a forwarded request."""
        unanswered = self.epochs[request.producer].unanswered
        unanswered.add(response)
        response.add_done_callback(unanswered.discard)
        return response

    def send_copy(self, request, broker):
        return self.track(request, asyncio.create_task(broker.call(request.frame)))

    def hold(self, request, broker):
        self.held.append((request, broker))

    async def answered(self, request):
        """Delivers the held requests of other transactions before the client learns that a Produce was answered."""
        if request.api != "Produce":
            return
        late = self.release(lambda held: held.transactional_id == request.transactional_id and held.transaction != request.transaction)
        if late:
            await asyncio.wait(late, timeout=LATE_RESPONSE_WAIT)

    def release(self, is_due):
        """Sends the held requests that satisfy a predicate, and returns their future responses."""
        due = [item for item in self.held if is_due(item[0])]
        self.held = [item for item in self.held if not is_due(item[0])]
        for request, _ in due:
            self.note("deliver-late", request)
        return [self.send_copy(request, broker) for request, broker in due]


def _must_precede(held, request):
    if held.producer != request.producer:
        return False
    return held.is_add if request.api == "EndTxn" else held.transaction != request.transaction
