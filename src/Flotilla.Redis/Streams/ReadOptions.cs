using System.Text;
using Flotilla.Primitives;

namespace Flotilla.Redis.Streams;

/// <summary>The arguments of <c>XREAD</c> and <c>XREADGROUP</c>.</summary>
internal sealed class ReadOptions
{
    private const long LongestBlockMs = long.MaxValue - (1L << 42); // Redis adds the present time, and the sum must not overflow.

    private readonly IReadOnlyList<ReadOnlyMemory<byte>> _arguments;

    public ReadOptions(IReadOnlyList<ReadOnlyMemory<byte>> arguments)
    {
        _arguments = arguments;
        var isGroupRead = Is(0, "XREADGROUP"u8);

        // STREAMS is the last option, and sets Keys. If it is missing, the parser runs past the arguments and reports a syntax error.
        for (var at = 1; Error is null && Keys.Count == 0; at++)
        {
            Error = ReadOption(ref at, isGroupRead);
        }

        if (Error is null && isGroupRead && GroupAt == 0)
        {
            Error = "ERR Missing GROUP option for XREADGROUP";
        }
    }

    /// <summary>The error for invalid arguments; null if they are valid.</summary>
    public string? Error { get; }

    /// <summary>Where the keys are among the arguments. They are followed by one id for each key.</summary>
    public KeyPositions Keys { get; private set; }

    /// <summary>
    /// The index of the argument with the group's name; 0 without <c>GROUP</c>. The next argument is the consumer's name.
    /// </summary>
    public int GroupAt { get; private set; }

    /// <summary>The most entries of each stream.</summary>
    public long Count { get; private set; } = long.MaxValue;

    /// <summary>How long to wait; 0 for ever, null for not at all.</summary>
    public long? BlockMs { get; private set; }

    /// <summary>The entries do not become pending.</summary>
    public bool NeedsNoAck { get; private set; }

    public static KeyPositions KeysAmong(IReadOnlyList<ReadOnlyMemory<byte>> arguments) => new ReadOptions(arguments).Keys;

    private static string OnlyOfGroup(string option) =>
        $"ERR The {option} option is only supported by XREADGROUP. You called XREAD instead.";

    /// <summary>Whether an argument is this keyword, and is followed by at least the given number of values.</summary>
    private bool Is(int at, ReadOnlySpan<byte> word, int values = 0) =>
        at + values < _arguments.Count && Ascii.EqualsIgnoreCase(_arguments[at].Span, word);

    private long? NumberAt(int at) => IntegerText.TryParse(_arguments[at].Span, out var number) ? number : null;

    /// <summary>
    /// Parses one option, and moves <c>at</c> to the last value that it takes. Returns the error, or null if the option is valid.
    /// </summary>
    private string? ReadOption(ref int at, bool isGroupRead)
    {
        if (Is(at, "STREAMS"u8, values: 1))
        {
            var (keyCount, leftOver) = Math.DivRem(_arguments.Count - at - 1, 2);
            if (leftOver != 0)
            {
                var (name, id) = isGroupRead ? ("xreadgroup", ">") : ("xread", "$");
                return $"ERR Unbalanced '{name}' list of streams: for each stream key an ID or '{id}' must be specified.";
            }

            Keys = new(at + 1, at + keyCount);
            return null;
        }

        if (Is(at, "BLOCK"u8, values: 1))
        {
            BlockMs = NumberAt(++at);
            return BlockMs switch
            {
                null => "ERR timeout is not an integer or out of range",
                < 0 => "ERR timeout is negative",
                > LongestBlockMs => "ERR timeout is out of range",
                _ => null,
            };
        }

        if (Is(at, "COUNT"u8, values: 1))
        {
            var count = NumberAt(++at);
            Count = count > 0 ? count.Value : long.MaxValue;
            return count is null ? DataErrors.NotInteger : null;
        }

        if (Is(at, "GROUP"u8, values: 2))
        {
            GroupAt = at + 1;
            at += 2;
            return isGroupRead ? null : OnlyOfGroup("GROUP");
        }

        NeedsNoAck = Is(at, "NOACK"u8);
        if (!NeedsNoAck)
        {
            return DataErrors.Syntax;
        }

        return isGroupRead ? null : OnlyOfGroup("NOACK");
    }
}
