"""The exceptions of this package."""


class Error(Exception):
    """The base class of this package's exceptions. Wrong arguments raise ValueError or TypeError instead.

    temporary tells whether a new connection is worth a try: the daemon is absent, full or has ended, connecting has
    timed out, or the program was too slow. It is false if an operator has disconnected the program or denies it a
    right, and for the timeout of any other call.

    sent is the number of messages that Connection.send_many has sent before the error.
    """

    temporary = False
    sent = 0


class ClosedError(Error):
    """This program has closed the object."""


class DeadlineError(Error, TimeoutError):
    """The timeout of a call has passed. The object remains usable, unless that call was close."""


class UnavailableError(Error, ConnectionError):
    """No daemon runs, or it has stopped. Connect again later."""

    temporary = True


class OpenDeadlineError(UnavailableError, DeadlineError):
    """Connecting has timed out, as at boot, when the daemon's socket is open before the daemon runs."""


class DisconnectedError(Error):
    """An operator has disconnected this program. Do not connect again."""


class SlowError(Error):
    """The daemon has disconnected this program because too many events were unread."""

    temporary = True


class DeniedError(Error, PermissionError):
    """This program lacks a permission of the daemon or the service."""


class ConflictError(Error):
    """The service was restored or overridden, so sessions and positions from before that are invalid."""


class ForgottenError(Error):
    """The service no longer has the session, or the events after the position."""


class NotSentError(Error):
    """Client.call has ended before its command got a number, so that is never applied, and retire does not count it.

    The exception is also an instance of the class for its cause, such as DeadlineError or ClosedError.
    """


class NotSentDeadlineError(NotSentError, DeadlineError):
    """The timeout of a call has passed before its command was sent."""


class NotSentClosedError(NotSentError, ClosedError):
    """The client was closed before the command was sent."""


class NotSentDeniedError(NotSentError, DeniedError):
    """The service has refused the session or an earlier command before this one was sent."""


class NotSentConflictError(NotSentError, ConflictError):
    """The service was restored or overridden before the command was sent."""


class NotSentForgottenError(NotSentError, ForgottenError):
    """The service has forgotten the session before the command was sent."""


def not_sent(cause: Error) -> NotSentError:
    """Returns a NotSentError that the handlers for its cause catch, too."""
    kinds = NotSentError, *NotSentError.__subclasses__()
    return next((kind for kind in kinds if issubclass(kind, type(cause))), NotSentError)(*cause.args)
