using System.Text;

namespace Flotilla.Redis;

/// <summary>Which arguments a Redis command takes, and which of them are keys. The name is argument 0.</summary>
/// <param name="Name">The name in lower case.</param>
/// <param name="Arity">The number of arguments, with the name. A negative arity -n means at least n arguments.</param>
public abstract record CommandSpec(string Name, int Arity)
{
    /// <summary>The index of the first key; 0 for none.</summary>
    public int FirstKey { get; init; }

    /// <summary>The index of the last key. A negative one counts from the end: -1 is the last argument.</summary>
    public int LastKey { get; init; }

    /// <summary>The distance from one key to the next.</summary>
    public int KeyStep { get; init; }

    /// <summary>Whether the command can have this number of arguments.</summary>
    public bool Accepts(int count) => Arity < 0 ? count >= -Arity : count == Arity;

    /// <summary>Finds the keys if their positions depend on other arguments. Must handle any arguments whose count is accepted.</summary>
    public Func<IReadOnlyList<ReadOnlyMemory<byte>>, KeyPositions>? FindKeys { get; init; }

    /// <summary>Where the keys are among the arguments.</summary>
    public KeyPositions KeysAmong<TArguments>(TArguments arguments)
        where TArguments : IReadOnlyList<ReadOnlyMemory<byte>> => FindKeys is null ? KeysAmong(arguments.Count) : FindKeys(arguments);

    /// <summary>The positions of the keys among this many arguments, for a command without <see cref="FindKeys"/>.</summary>
    public KeyPositions KeysAmong(int count)
    {
        if (FirstKey == 0)
        {
            return default;
        }

        var last = LastKey < 0 ? count + LastKey : Math.Min(LastKey, count - 1);
        return new KeyPositions(FirstKey, last, KeyStep);
    }
}

/// <summary>Finds Redis commands by name.</summary>
public sealed class CommandTable<T>
    where T : CommandSpec
{
    private const int BucketCount = 512;
    private const int LongestName = 32;
    private const int LowerCaseBit = 0x20;

    private readonly T[][] _buckets;

    /// <summary>Creates a table of commands with distinct names.</summary>
    public CommandTable(IEnumerable<T> commands)
    {
        var byName = commands.ToDictionary(static command => command.Name, StringComparer.Ordinal); // Throws for a duplicate.
        var byBucket = byName.Values.ToLookup(static command => BucketOf(Encoding.ASCII.GetBytes(command.Name)));
        _buckets = [.. Enumerable.Range(0, BucketCount).Select(bucket => byBucket[bucket].ToArray())];
    }

    /// <summary>The command with this name, in any case; null for none.</summary>
    public T? Find(ReadOnlySpan<byte> name)
    {
        if (name.Length > LongestName)
        {
            return null;
        }

        foreach (var command in _buckets[BucketOf(name)])
        {
            if (Ascii.EqualsIgnoreCase(name, command.Name))
            {
                return command;
            }
        }

        return null;
    }

    private static int BucketOf(ReadOnlySpan<byte> name)
    {
        var hash = 0;
        foreach (var letter in name)
        {
            hash = unchecked((31 * hash) + (letter | LowerCaseBit));
        }

        return hash & (BucketCount - 1);
    }
}
