"""Prints the public names of the package stampede, with their base classes, fields and parameters."""

import inspect

import stampede


def describe(path: str, value: object) -> None:
    print(path)
    if inspect.isclass(value):
        for base in value.__mro__[1:]:
            if not base.__name__.startswith("_"):
                print(path, "is a", base.__name__)
        if hasattr(value, "_fields"):  # programs unpack a tuple, so it cannot grow
            print(path, "has the fields", *value._fields)
        for name in dir(value):
            if name == "__init__" or not name.startswith("_"):
                member = getattr(value, name)
                if inspect.isfunction(member):
                    describe(f"{path}.{name}", member)
                else:
                    print(f"{path}.{name}")
    elif inspect.isfunction(value):
        for i, p in enumerate(inspect.signature(value).parameters.values()):
            place = "" if p.kind == p.KEYWORD_ONLY else i
            print(path, "takes", place, p.replace(annotation=p.empty))


for module in stampede, stampede.aio:
    for name in module.__all__:
        describe(f"{module.__name__}.{name}", getattr(module, name))
