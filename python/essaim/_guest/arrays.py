"""Arrays and tables in a form that does not depend on the versions of numpy and pandas.

An array travels as type, shape and buffer, and a table as its columns. Host and guest both use this module. The public
functions below `reduce` get their arguments from peers, so they must be safe for all values of the types in `_decode.py`.
"""

import datetime
import pickle
import re
import sys

from . import records, sparse, trees

# Minimum length of an array that is pickled without a copy, in bytes.
_LARGE_BYTES = 4_096
# Maximum number of rows of a table.
_ROWS = 1 << 28
# Maximum length of an element of a masked array without elements, in bytes. Its fill value has this length.
_FILL_BYTES = 4_096
# Names of the types of numpy's elements, and of pandas' own columns. Other names can open a file, or divide by zero.
_ELEMENT_TYPE = re.compile(r"[<>|](O|[biufcSUVMm]\d{1,9}(\[([1-9]\d{0,8})?[A-Za-z]+\])?)")
_EXTENSION_TYPE = re.compile(
    r"(U?Int|Float)\d\d?|boolean|str|string|period\[[\w-]+\]|(datetime|timedelta)64\[\w+\]"
    r"|(interval|Sparse)\[(u?int|float|bool|datetime|timedelta)\d*(\[\w+\])?, [\w.]+\]"
)
# Bit generators, each with the maximum position in its buffer. numpy does not check the position.
_BIT_GENERATORS = {"MT19937": 624, "PCG64": 0, "PCG64DXSM": 0, "Philox": 4, "SFC64": 0}


def reduce(value):
    """Returns how pickle builds an object of a scientific library, or `NotImplemented` for other objects."""
    package = str(type(value).__module__).partition(".")[0]
    if package == "numpy":
        return _reduce_numpy(value, sys.modules["numpy"])
    if package == "pandas":
        return _reduce_pandas(value, sys.modules["pandas"])
    # The host sends scipy's own pickles. Their classes tell which modules the image needs.
    for module in [records, sparse] if package == "scipy" and sys.platform == "wasi" else []:
        if (reduced := module.reduce(value)) is not NotImplemented:
            return reduced
    return trees.reduce(value)


def _reduce_numpy(value, np):
    if type(value) in (np.ndarray, np.memmap):
        return _reduce_array(value, np)
    if isinstance(value, np.generic):
        return scalar, (np.asarray(value),)
    if isinstance(value, np.dtype) and value.kind != "T":
        return dtype, (np.lib.format.dtype_to_descr(value),)
    if type(value).__module__.startswith("numpy.ma"):
        if isinstance(value, np.ma.MaskedArray) and value is not np.ma.masked:
            return masked, (
                np.asarray(value.data),
                np.ma.getmaskarray(value),
                np.asarray(value.fill_value),
                bool(value.hardmask),
            )
    elif type(value).__module__.startswith("numpy.random"):
        return _reduce_random(value, np.random)
    return NotImplemented


def _reduce_array(value, np):
    if hasattr(value.dtype, "na_object"):
        return NotImplemented
    if value.dtype.kind in "OT":
        return objects, (value.dtype.kind, value.shape, value.ravel().tolist())
    if value.dtype.hasobject:
        return NotImplemented
    if value.dtype.char in "gG":
        raise pickle.PicklingError("numpy's `longdouble` has different formats on different machines")
    # See `longs.py`.
    if value.dtype.char == "l" and sys.platform == "wasi":
        value = value.astype(np.int64)
    order = "F" if value.flags.f_contiguous and not value.flags.c_contiguous else "C"
    if value.nbytes < _LARGE_BYTES:
        buffer = value.tobytes(order)
    else:
        buffer = pickle.PickleBuffer(np.ascontiguousarray(value.ravel(order)).view(np.uint8))
    return array, (np.lib.format.dtype_to_descr(value.dtype), value.shape, order, buffer)


def _reduce_random(value, random):
    if value is random.mtrand._rand:
        return global_generator, ()
    if type(value) is random.RandomState:
        return legacy_generator, (value.get_state(legacy=False),)
    if type(value) is random.Generator:
        return generator, (value.bit_generator.state, value.bit_generator._seed_seq)
    if type(value) is random.SeedSequence:
        return seed_sequence, (_integers(value.entropy), _integers(value.spawn_key), value.pool_size, value.n_children_spawned)
    return NotImplemented


def _integers(numbers):
    return [int(number) for number in (numbers if hasattr(numbers, "__len__") else [numbers])]


def dtype(description):
    import numpy as np

    if not _is_description(description):
        raise ValueError("the type of an array is not valid")
    made = np.lib.format.descr_to_dtype(description)
    if not _has_bytes_in_all_fields(made):
        raise ValueError("a field of an array is empty")
    return made


def _has_bytes_in_all_fields(kind):
    """True if no field is empty. Such a field could have billions of items, which a mask or a text would spell out."""
    return all(field.itemsize and _has_bytes_in_all_fields(field.base) for field, *_ in (kind.fields or {}).values())


def _is_description(description):
    """True for the name of a type, or for a list of fields, each with its name, its description, and maybe its shape."""
    if type(description) is not list:
        return type(description) is str and bool(_ELEMENT_TYPE.fullmatch(description))
    fields = [(*field, ())[:3] for field in description if type(field) is tuple and len(field) in (2, 3)]
    return len(fields) == len(description) and all(
        type(name) is str and _is_description(inner) and type(shape) is tuple and all(type(size) is int for size in shape)
        for name, inner, shape in fields
    )


def array(description, shape, order, buffer):
    import numpy as np

    # numpy refuses a buffer for a type with pointers.
    flat = np.frombuffer(buffer if type(buffer) is bytearray else bytearray(memoryview(buffer)), dtype(description))
    return flat.reshape(shape, order=order)


def objects(kind, shape, items):
    import numpy as np

    if kind == "T" and not all(type(item) is str for item in items):
        raise ValueError("an array of texts contains something else")
    flat = np.empty(len(items), "T" if kind == "T" else "O")
    for index, item in enumerate(items):
        flat[index] = item
    return flat.reshape(shape)


def scalar(value):
    return value[()]


def masked(data, mask, fill, is_hard):
    import numpy as np

    if data.itemsize > max(data.nbytes, _FILL_BYTES):
        raise ValueError("the elements of an empty array are too large")
    return np.ma.MaskedArray(data, mask, fill_value=fill[()], hard_mask=is_hard)


def global_generator():
    import numpy as np

    return np.random.mtrand._rand


def seed_sequence(entropy, spawn_key, pool, children):
    import numpy as np

    if pool > 1_024 or any(number.bit_length() > 4_096 for number in [*entropy, *spawn_key]):
        raise ValueError("a seed is too large")
    return np.random.SeedSequence(entropy, spawn_key=spawn_key, pool_size=pool, n_children_spawned=children)


def _bit_generator(state, seed):
    import numpy as np

    name = state["bit_generator"]
    positions = [state["state"].get("pos", 0), state.get("buffer_pos", 0)]
    if not all(type(at) is int and 0 <= at <= _BIT_GENERATORS[name] for at in positions):
        raise ValueError("the state of a random generator is not valid")
    bits = getattr(np.random, name)(seed)
    bits.state = state
    return bits


def generator(state, seed):
    import numpy as np

    return np.random.Generator(_bit_generator(state, seed))


def legacy_generator(state):
    import numpy as np

    legacy = np.random.RandomState(_bit_generator(state, 0))
    legacy.set_state(state)
    return legacy


def _reduce_pandas(value, pd):
    kind = type(value)
    if kind is pd.DataFrame:
        return frame, (value.columns, value.index, [_values(column) for _, column in value.items()], value.attrs)
    if kind is pd.Series:
        return series, (_values(value), value.index, value.name, value.attrs)
    if kind is pd.RangeIndex:
        return range_index, (value.start, value.stop, value.step, value.name)
    if kind is pd.MultiIndex:
        return multi_index, ([_spelled_out(level) for level in value.levels], list(value.codes), list(value.names))
    if isinstance(value, pd.Index):
        # The name of a custom frequency does not tell its holidays, so such an index arrives without a frequency.
        has_frequency = kind in (pd.DatetimeIndex, pd.TimedeltaIndex) and not type(value.freq).__name__.startswith(
            ("Custom", "DateOffset")
        )
        return index, (_values(value), value.name, value.freqstr if has_frequency else None)
    if kind is pd.Categorical:
        return categorical, (value.codes, _spelled_out(value.categories), bool(value.ordered))
    if isinstance(value, pd.api.extensions.ExtensionArray):
        if getattr(value, "tz", None) is not None:
            return times, (value.tz_convert(None).to_numpy(), _zone(value.tz))
        return extension, (list(value), str(value.dtype))
    if value is pd.NA or value is pd.NaT:
        return missing, (value is pd.NaT,)
    if kind is pd.Timestamp:
        return timestamp, (value.to_datetime64(), _zone(value.tz))
    if kind is pd.Timedelta:
        return timedelta, (value.to_timedelta64(),)
    if kind is pd.Period:
        return period, (value.ordinal, value.freqstr)
    if kind is pd.Interval:
        return interval, (value.left, value.right, value.closed)
    return NotImplemented


def _spelled_out(index):
    """Returns an index that is no range. pandas would expand a range, so the host refuses a long one in these places."""
    pd = sys.modules["pandas"]
    return pd.Index(index.to_numpy(), name=index.name) if type(index) is pd.RangeIndex else index


def _values(column):
    return column.to_numpy() if isinstance(column.dtype, sys.modules["numpy"].dtype) else column.array


def _zone(zone):
    """Returns the name of a time zone, or the zone itself if it is a fixed offset."""
    return zone if zone is None or type(zone) is datetime.timezone else str(zone)


def _checked_zone(zone):
    # pandas takes the rest of such a name as the path of a file.
    if isinstance(zone, str) and zone.startswith("dateutil/"):
        raise ValueError("the name of a time zone is not valid")
    return zone


def frame(columns, rows, values, attributes):
    import pandas as pd

    table = pd.DataFrame({at: series(column, None, None, {}) for at, column in enumerate(values)} or None, copy=False)
    table = table.set_axis(rows) if values else pd.DataFrame(index=rows)
    table.columns, table.attrs = columns, attributes
    return table


def series(values, rows, name, attributes):
    import pandas as pd

    # pandas would repeat a single value for each row.
    if values.ndim != 1 or (rows is not None and len(rows) != len(values)):
        raise ValueError("a column does not have one value per row")
    column = pd.Series(values, rows, values.dtype, name, copy=False)
    column.attrs = attributes
    return column


def range_index(start, stop, step, name):
    import pandas as pd

    # The index takes no memory until it is used.
    if len(range(start, stop, step)) > _ROWS:
        raise ValueError("the index is longer than a table can be")
    return pd.RangeIndex(start, stop, step, name=name)


def multi_index(levels, codes, names):
    import pandas as pd

    return pd.MultiIndex(levels, codes, names=names)


def index(values, name, frequency):
    import pandas as pd

    made = pd.Index(values, values.dtype, name=name, tupleize_cols=False)
    return type(made)(made, freq=frequency) if frequency else made


def categorical(codes, categories, ordered):
    import pandas as pd

    return pd.Categorical.from_codes(codes, categories, ordered)


def times(universal, zone):
    import pandas as pd

    if universal.dtype.kind != "M":
        raise ValueError("a column of times contains something else")
    return pd.DatetimeIndex(universal, tz="UTC").tz_convert(_checked_zone(zone)).array


def extension(items, name):
    import pandas as pd

    if not _EXTENSION_TYPE.fullmatch(name):
        raise ValueError(f"a column of the type {name} cannot travel")
    # pandas would pass a text to its parsers of dates.
    if not name.startswith("str") and any(type(item) is str for item in items):
        raise ValueError(f"a column of the type {name} contains a text")
    return pd.array(items, name)


def missing(is_time):
    import pandas as pd

    return pd.NaT if is_time else pd.NA


def timestamp(universal, zone):
    import pandas as pd

    time = pd.Timestamp(universal)
    return time if zone is None else time.tz_localize("UTC").tz_convert(_checked_zone(zone))


def timedelta(value):
    import pandas as pd

    return pd.Timedelta(value)


def period(ordinal, frequency):
    import pandas as pd

    return pd.Period(ordinal=ordinal, freq=frequency)


def interval(left, right, closed):
    import pandas as pd

    return pd.Interval(left, right, closed)
