using Flotilla.Primitives;

namespace Flotilla.Redis;

/// <summary>The indexes of the keys among the arguments of one command. The default value has no keys.</summary>
/// <param name="First">The index of the first key of an evenly spaced sequence; 0 if there is no sequence.</param>
/// <param name="Last">The index at which the sequence ends, inclusive.</param>
/// <param name="Step">The distance from one key to the next.</param>
/// <param name="Other">The index of one additional key, such as the destination of <c>ZUNIONSTORE</c>; 0 for none.</param>
public readonly record struct KeyPositions(int First, int Last, int Step = 1, int Other = 0)
{
    /// <summary>The number of keys.</summary>
    public int Count => CountInSequence + (Other == 0 ? 0 : 1);

    private int CountInSequence => First == 0 || Last < First ? 0 : ((Last - First) / Step) + 1;

    /// <summary>The argument index of the n-th key. The additional key (<c>Other</c>) comes first.</summary>
    public int this[int number] => (Other, number) switch
    {
        (0, _) => First + (number * Step),
        (_, 0) => Other,
        _ => First + ((number - 1) * Step),
    };

    /// <summary>
    /// The keys that follow a <c>numkeys</c> argument. None if that is invalid: the command must then fail without a key.
    /// </summary>
    public static KeyPositions Counted(IReadOnlyList<ReadOnlyMemory<byte>> arguments, int at, int other = 0)
    {
        ArgumentNullException.ThrowIfNull(arguments);
        var isValid = IntegerText.TryParse(arguments[at].Span, out var count) && count > 0 && count < arguments.Count - at;
        var keyCount = isValid ? (int)count : 0;
        return new KeyPositions(First: at + 1, Last: at + keyCount, Step: 1, other);
    }

    /// <summary>Whether the argument at an index is a key.</summary>
    public bool Contains(int index) => index > 0 && (index == Other || IsInSequence(index));

    private bool IsInSequence(int index) => index >= First && index <= Last && (index - First) % Step == 0;
}
