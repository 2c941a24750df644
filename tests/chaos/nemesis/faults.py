"""The base class of faults, and the process faults SIGKILL, SIGSTOP and SIGTERM."""

import signal

from checker.alert_history import Operation

FAULTS = {}


def fault(kind):
    """Registers a class as the fault of this kind."""

    def register(cls):
        cls.kind = kind
        FAULTS[kind] = cls
        return cls

    return register


class Fault:
    """A fault, which is injected by `begin` and healed by `end`."""

    kind = ""
    wants_whole = False

    def __init__(self, world, dice):
        self.world, self.dice = world, dice

    @classmethod
    def refusal(cls, world):
        """The reason why this machine cannot inject the fault, or an empty string."""
        return ""

    def begin(self):
        """Injects the fault and returns its description."""
        raise NotImplementedError

    def end(self):
        """Reverts whatever remains of the fault."""

    def members(self):
        """Returns the members in random order, with the controller first half of the time."""
        numbers = sorted(self.world.cluster.members)
        self.dice.shuffle(numbers)
        controller = self.world.cluster.controller()
        if self.dice.random() < 0.5 and controller in numbers:
            numbers.remove(controller)
            numbers.insert(0, controller)
        return numbers

    def name(self, number):
        """Names a broker for the report."""
        return f"{number} (controller)" if number == self.world.cluster.controller() else str(number)


class _Kill(Fault):
    """kill -9 and, later, a start."""

    def victims(self):
        raise NotImplementedError

    def begin(self):
        self.killed = self.victims()
        text = ", ".join(self.name(number) for number in self.killed)
        for number in self.killed:
            self.world.cluster.brokers[number].kill()
        return f"kill -9 of {text}"

    def end(self):
        for number in self.killed:
            self.world.cluster.brokers[number].launch()


@fault("kill")
class KillOne(_Kill):
    """Kills a single broker."""

    def victims(self):
        return self.members()[:1]


@fault("kill-two")
class KillTwo(_Kill):
    """Kills two brokers, which are the majority of three."""

    def victims(self):
        return self.members()[:2]


@fault("kill-all")
class KillAll(_Kill):
    """Kills all brokers at once."""

    def victims(self):
        return self.members()


@fault("power-loss")
class PowerLoss(KillAll):
    """Cuts the power of all brokers at once, so that their disks keep only what has been written back."""

    # A wiped disk that is still being filled would make this the second failure.
    wants_whole = True

    def begin(self):
        super().begin()
        disks = [self.world.cluster.brokers[number].disk for number in self.killed]
        for disk in disks:
            disk.cut_power()
        for disk in disks:
            disk.reboot()
        return "power loss of all brokers"


@fault("pause")
class Pause(Fault):
    """SIGSTOP and, later, SIGCONT."""

    def begin(self):
        self.number = self.members()[0]
        text = f"SIGSTOP of {self.name(self.number)}"
        broker = self.world.cluster.brokers[self.number]
        broker.signal(signal.SIGSTOP)
        broker.is_stopped = True
        return text

    def end(self):
        broker = self.world.cluster.brokers[self.number]
        broker.signal(signal.SIGCONT)
        broker.is_stopped = False


@fault("pause-long")
class PauseLong(Pause):
    """Suspends a broker for most of a minute."""


@fault("restart")
class Restart(Fault):
    """SIGTERM: the broker asks for the permit, hands its leaders over and leaves."""

    def begin(self):
        self.number = self.members()[0]
        text = f"SIGTERM to {self.name(self.number)}"
        seconds = self.world.stop(self.number)
        return f"{text}, exited after {seconds:.1f} s"

    def end(self):
        self.world.cluster.brokers[self.number].launch()


@fault("rolling")
class Rolling(Fault):
    """SIGTERM and a start of each in turn, the next when the one before is in sync again."""

    wants_whole = True

    def begin(self):
        times = []
        for number in sorted(self.world.cluster.members):
            with self.world.operating(Operation("a rolling restart", restarting=number)):
                times.append(f"{self.world.stop(number):.1f} s")
                self.world.cluster.brokers[number].launch()
            if missing := self.world.cluster.wait_whole(120):
                raise AssertionError(f"the cluster did not recover from the restart of {number}: {missing}")
        return f"SIGTERM to each in turn, exited after {', '.join(times)}"
