using System.Text;
using Flotilla.Primitives;

namespace Flotilla.Redis.Sorting;

/// <summary>The options of SORT. The client's node parses them too, to route the command and to check permissions.</summary>
internal sealed class SortOptions
{
    private const int LongestOption = 5;

    private readonly long _offset;
    private readonly long _count = -1;

    public SortOptions(IReadOnlyList<ReadOnlyMemory<byte>> arguments)
    {
        for (var at = 2; Refusal is null && at < arguments.Count; at++)
        {
            var word = arguments[at].Length > LongestOption ? "" : Encoding.Latin1.GetString(arguments[at].Span).ToUpperInvariant();
            var argumentsLeft = arguments.Count - at - 1;
            switch (word, argumentsLeft)
            {
                case ("ASC" or "DESC", _):
                    IsDescending = word == "DESC";
                    break;
                case ("ALPHA", _):
                    IsByText = true;
                    break;
                case ("LIMIT", >= 2):
                    var areNumbers = IntegerText.TryParse(arguments[at + 1].Span, out _offset)
                        && IntegerText.TryParse(arguments[at + 2].Span, out _count);
                    Refusal = areNumbers ? null : DataErrors.NotInteger;
                    at += 2;
                    break;
                case ("STORE", >= 1) when Ascii.EqualsIgnoreCase(arguments[0].Span, "sort"u8):
                    StoreAt = ++at;
                    break;
                case ("BY", >= 1):
                    By = new KeyPattern(arguments[++at]);
                    KeepsOrder |= !By.NamesKeys;
                    break;
                case ("GET", >= 1):
                    Gets.Add(new KeyPattern(arguments[++at]));
                    break;
                default:
                    Refusal = DataErrors.Syntax;
                    break;
            }
        }
    }

    /// <summary>The error for invalid options; null if they are valid.</summary>
    public string? Refusal { get; }

    public bool IsDescending { get; }

    public bool IsByText { get; }

    /// <summary>Whether a <c>BY</c> pattern has no <c>*</c>, as in <c>BY nosort</c>, which turns sorting off.</summary>
    public bool KeepsOrder { get; }

    public long Offset => Math.Max(0, _offset);

    /// <summary>The count of <c>LIMIT</c>; negative for all items.</summary>
    public long Count => _count;

    /// <summary>The index of the destination; 0 for none.</summary>
    public int StoreAt { get; }

    public KeyPattern? By { get; }

    public List<KeyPattern> Gets { get; } = [];

    /// <summary>The positions of the source key, and of the destination if there is one.</summary>
    public static KeyPositions KeysAmong(IReadOnlyList<ReadOnlyMemory<byte>> arguments)
    {
        var storeAt = new SortOptions(arguments).StoreAt;

        // The step leads from the source, which is argument 1, directly to the destination.
        return storeAt > 0 ? new(First: 1, Last: storeAt, Step: storeAt - 1) : new(First: 1, Last: 1);
    }

    /// <summary>The prefixes of the keys that <c>BY</c> and <c>GET</c> may read, for the permission check.</summary>
    public static IEnumerable<ReadOnlyMemory<byte>> PrefixesAmong(IReadOnlyList<ReadOnlyMemory<byte>> arguments)
    {
        var options = new SortOptions(arguments);
        return options.Gets.Append(options.By)
            .Where(static pattern => pattern is { NamesKeys: true })
            .Select(static pattern => pattern!.Prefix);
    }
}
