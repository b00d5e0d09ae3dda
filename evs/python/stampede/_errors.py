"""The exceptions of this package."""


class Error(Exception):
    """The base class of this package's exceptions. Wrong arguments raise ValueError or TypeError instead."""


class ClosedError(Error):
    """This program has closed the object."""


class DeadlineError(Error, TimeoutError):
    """The timeout of a call has passed. The object remains usable."""


class UnavailableError(Error, ConnectionError):
    """No daemon runs, or it has stopped. Connect again later."""


class DisconnectedError(Error):
    """An operator has disconnected this program. Do not connect again."""


class SlowError(Error):
    """The daemon has disconnected this program because too many events were unread."""


class DeniedError(Error, PermissionError):
    """This program lacks a permission of the daemon or the service."""


class ConflictError(Error):
    """The service was restored or overridden, so sessions and positions from before that are invalid."""


class ForgottenError(Error):
    """The service no longer has the session, or the events after the position."""
