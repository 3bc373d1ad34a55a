namespace Flotilla.Scripts.Libraries;

/// <summary>Reads the values of <c>cmsgpack.unpack</c> and its relatives.</summary>
internal sealed class MessagePackReader(string packed, int offset)
{
    private const int MaxDepth = 1000;

    private readonly Stack<OpenTable> _open = new();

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

            if ((_open.TryPeek(out var innermost) && innermost.IsFull ? (LuaValue)_open.Pop().Table : ReadItem()) is not { } value)
            {
                continue;
            }

            if (_open.Count == 0)
            {
                return value;
            }

            _open.Peek().Add(value);
        }
    }

    // Null if it has opened a table.
    private LuaValue? ReadItem()
    {
        Budget.Current.Spend(Budget.ValueSteps);
        int code = Take(1)[0];
        if (code is (>= 0x80 and < 0xa0) or (>= 0xdc and < 0xe0))
        {
            Open(code < 0xa0 ? code & 15 : Bits(2 << (code & 1)), isList: code is >= 0x90 and < 0xde);
            return null;
        }

        return ReadPlain(code);
    }

    private LuaValue ReadPlain(int code) => code switch
    {
        < 0x80 or >= 0xe0 => (sbyte)code,
        < 0xc0 => Values.TextOf(Take(code & 31)),
        0xc0 => LuaValue.Nil,
        0xc2 or 0xc3 => code == 0xc3,
        0xca => BitConverter.Int32BitsToSingle((int)Bits(4)),
        0xcb => BitConverter.Int64BitsToDouble(Bits(8)),
        >= 0xcc and <= 0xcf => Bits(1 << (code - 0xcc)),
        >= 0xd0 and <= 0xd3 => TextBuilder.SignedOf(Take(1 << (code - 0xd0))),
        >= 0xd9 and <= 0xdb => Values.TextOf(Take(Bits(1 << (code - 0xd9)))),
        _ => throw ScriptError.Of("Bad data format in input."),
    };

    private void Open(long count, bool isList)
    {
        Sandbox.CheckDepth(_open.Count, MaxDepth);
        _open.Push(new OpenTable(Tables.NewList(isList ? (int)Math.Min(count, packed.Length - At) : 0), count, isList));
    }

    private ReadOnlySpan<char> Take(long count)
    {
        var taken = count <= packed.Length - At ? packed.AsSpan(At, (int)count) : throw ScriptError.Of("Missing bytes in input.");
        At += taken.Length;
        return taken;
    }

    private long Bits(int bytes) => (long)TextBuilder.BitsOf(Take(bytes));

    private sealed class OpenTable(LuaTable table, long count, bool isList)
    {
        private int _filled;
        private LuaValue? _key;

        public LuaTable Table => table;

        public bool IsFull => _filled == count;

        /// <summary>Takes the next item of a list, or the next key or value of a map.</summary>
        public void Add(LuaValue item)
        {
            if (!isList && _key is null)
            {
                _key = item;
                return;
            }

            _filled++;
            table.Set(_key ?? _filled, item);
            _key = null;
        }
    }
}
