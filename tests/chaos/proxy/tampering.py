"""Chooses the requests to tamper with."""

import enum


class Action(enum.Enum):
    """The fate of a request. Where the client gets no response, the proxy closes its connection so that it retries."""

    FORWARD = "forward"
    DROP_REQUEST = "drop-request"
    DROP_RESPONSE = "drop-response"
    HOLD_RESPONSE = "hold-response"
    # The request is delivered late, and the client's retry overtakes it.
    HOLD = "hold"
    # The request is delivered late, and its retries are dropped until the client gives up the transaction.
    HOLD_AND_BLOCK = "hold-and-block"
    # A copy races the request on a second connection.
    REPEAT = "repeat"
    REPEAT_LATE = "repeat-late"


# Rare requests are chosen more often, so that a short run tampers with every API.
SHARES = {"Produce": 0.06, "AddPartitionsToTxn": 0.15, "AddOffsetsToTxn": 0.2, "TxnOffsetCommit": 0.15, "EndTxn": 0.15, "InitProducerId": 0.3}


class Tampering:
    """Applies one of `actions` to a share of the requests."""

    def __init__(self, actions, dice, shares=None):
        self.actions, self.dice, self.shares = actions, dice, shares or SHARES
        self.blocked = set()

    def choose(self, request):
        key = (request.transactional_id, request.transaction, request.api)
        if key in self.blocked:
            return Action.DROP_REQUEST
        if self.dice.random() >= self.shares.get(request.api, 0):
            return Action.FORWARD
        action = self.dice.choice(self.actions)
        if action is Action.HOLD_AND_BLOCK:
            self.blocked.add(key)
        return action
