namespace Flotilla.Scripts.Libraries;

/// <summary>
/// Decodes MessagePack (msgpack.org) into Lua values, for <c>cmsgpack.unpack</c> and its variants. The input has one character for each
/// byte. Unfinished arrays and maps are kept on an explicit stack instead of recursing, so that the script can pause between items.
/// </summary>
internal sealed class MessagePackReader(string packed, int offset)
{
    private const int MaxDepth = 1000;

    private readonly Stack<OpenTable> _openTables = new();

    /// <summary>The offset of the next byte.</summary>
    public int At { get; private set; } = offset;

    /// <summary>Reads the next value. It pauses between two items when the script's turn is over.</summary>
    public async ValueTask<LuaValue> ReadAsync()
    {
        while (true)
        {
            if (Budget.Current.MustPause)
            {
                await ScriptRun.Current.PauseAsync();
            }

            var isTableComplete = _openTables.TryPeek(out var innermost) && innermost.IsFull;
            var completed = isTableComplete ? (LuaValue)_openTables.Pop().Table : ReadItem();
            if (completed is not { } value)
            {
                continue; // A table was opened, and its items follow.
            }

            if (_openTables.Count == 0)
            {
                return value;
            }

            _openTables.Peek().Add(value);
        }
    }

    /// <summary>Reads a scalar value. For an array or a map, reads only its header, opens a table for it, and returns null.</summary>
    private LuaValue? ReadItem()
    {
        Budget.Current.Spend(Budget.ValueSteps);
        int code = Take(1)[0];
        switch (code)
        {
            case >= 0x80 and < 0xa0: // fixmap, or from 0x90 on fixarray: the low four bits are the count.
                Open(code & 15, isList: code >= 0x90);
                return null;
            case 0xdc or 0xde: // array 16, map 16
                Open(ReadNumber(2), isList: code == 0xdc);
                return null;
            case 0xdd or 0xdf: // array 32, map 32
                Open(ReadNumber(4), isList: code == 0xdd);
                return null;
            default:
                break;
        }

        return ReadScalar(code);
    }

    private LuaValue ReadScalar(int code) => code switch
    {
        < 0x80 or >= 0xe0 => (sbyte)code, // fixint
        < 0xc0 => Values.TextOf(Take(code & 31)), // fixstr: the low five bits are the length.
        0xc0 => LuaValue.Nil,
        0xc2 or 0xc3 => code == 0xc3,
        0xca => BitConverter.Int32BitsToSingle((int)ReadNumber(4)),
        0xcb => BitConverter.Int64BitsToDouble(ReadNumber(8)),
        >= 0xcc and <= 0xcf => ReadNumber(1 << (code - 0xcc)), // unsigned integers of 1, 2, 4 or 8 bytes
        >= 0xd0 and <= 0xd3 => TextBuilder.SignedOf(Take(1 << (code - 0xd0))), // signed integers of 1, 2, 4 or 8 bytes
        >= 0xd9 and <= 0xdb => Values.TextOf(Take(ReadNumber(1 << (code - 0xd9)))), // strings with a length of 1, 2 or 4 bytes
        _ => throw ScriptError.Of("Bad data format in input."),
    };

    private void Open(long count, bool isList)
    {
        Sandbox.CheckDepth(_openTables.Count, MaxDepth);

        // The count is not trusted: a list cannot have more items than there are bytes left.
        var capacity = isList ? (int)Math.Min(count, packed.Length - At) : 0;
        _openTables.Push(new OpenTable(Tables.NewList(capacity), count, isList));
    }

    private ReadOnlySpan<char> Take(long count)
    {
        var taken = count <= packed.Length - At ? packed.AsSpan(At, (int)count) : throw ScriptError.Of("Missing bytes in input.");
        At += taken.Length;
        return taken;
    }

    /// <summary>Reads a big-endian number of this many bytes.</summary>
    private long ReadNumber(int bytes) => (long)TextBuilder.BitsOf(Take(bytes));

    private sealed class OpenTable(LuaTable table, long count, bool isList)
    {
        private int _filled;
        private LuaValue? _pendingKey;

        public LuaTable Table => table;

        public bool IsFull => _filled == count;

        /// <summary>Takes the next item of a list, or the next key or value of a map.</summary>
        public void Add(LuaValue item)
        {
            if (!isList && _pendingKey is null)
            {
                _pendingKey = item;
                return;
            }

            _filled++;
            table.Set(_pendingKey ?? _filled, item); // The key of a list's item is its index, from 1.
            _pendingKey = null;
        }
    }
}
