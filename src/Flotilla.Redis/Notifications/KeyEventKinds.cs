namespace Flotilla.Redis.Notifications;

/// <summary>The letters of Redis's setting <c>notify-keyspace-events</c>. Nodes exchange the numbers.</summary>
[Flags]
public enum KeyEventKinds
{
    /// <summary>Notifications are off.</summary>
    None = 0,

    /// <summary><c>g</c>: commands for keys of any type, such as DEL and EXPIRE.</summary>
    Generic = 1,

    /// <summary><c>$</c>: commands for strings.</summary>
    Strings = 2,

    /// <summary><c>l</c>: commands for lists.</summary>
    Lists = 4,

    /// <summary><c>s</c>: commands for sets.</summary>
    Sets = 8,

    /// <summary><c>h</c>: commands for hashes.</summary>
    Hashes = 16,

    /// <summary><c>z</c>: commands for sorted sets.</summary>
    SortedSets = 32,

    /// <summary><c>x</c>: a key has expired.</summary>
    Expired = 64,

    /// <summary><c>e</c>: a quota has evicted a key.</summary>
    Evicted = 128,

    /// <summary><c>t</c>: commands for streams.</summary>
    Streams = 256,

    /// <summary><c>d</c>: commands of modules, of which there are none.</summary>
    Modules = 512,

    /// <summary><c>A</c>: all of the above.</summary>
    All = Generic | Strings | Lists | Sets | Hashes | SortedSets | Expired | Evicted | Streams | Modules,

    /// <summary><c>n</c>: a key was created.</summary>
    NewKeys = 1024,

    /// <summary><c>K</c>: each event is published on the channel of its key.</summary>
    ByKey = 2048,

    /// <summary><c>E</c>: each event is published on the channel of its name.</summary>
    ByEvent = 4096,
}

/// <summary>Reads and writes the setting <c>notify-keyspace-events</c>.</summary>
public static class KeyEventSetting
{
    /// <summary>The name of the setting.</summary>
    public const string Name = "notify-keyspace-events";

    /// <summary>One letter for each bit of <see cref="KeyEventKinds"/>.</summary>
    private const string Letters = "g$lshzxetdnKE";

    /// <summary>The kinds that a text names; null if it has another letter.</summary>
    public static KeyEventKinds? Parse(string text)
    {
        var kinds = KeyEventKinds.None;
        foreach (var letter in text ?? "")
        {
            if (letter == 'A')
            {
                kinds |= KeyEventKinds.All;
                continue;
            }

            var bit = Letters.IndexOf(letter, StringComparison.Ordinal);
            if (bit < 0)
            {
                return null;
            }

            kinds |= (KeyEventKinds)(1 << bit);
        }

        return kinds;
    }

    /// <summary>The text for some kinds, in the order of Redis.</summary>
    public static string TextOf(KeyEventKinds kinds)
    {
        var hasAll = kinds.HasFlag(KeyEventKinds.All);
        var listedKinds = hasAll ? kinds & ~KeyEventKinds.All : kinds;
        var letters = string.Concat(Letters.Where((_, bit) => listedKinds.HasFlag((KeyEventKinds)(1 << bit))));
        return hasAll ? "A" + letters : letters;
    }

    /// <summary>Whether anything is published. That needs a kind of channel, and a kind of event.</summary>
    public static bool IsOn(this KeyEventKinds kinds) =>
        (kinds & (KeyEventKinds.ByKey | KeyEventKinds.ByEvent)) != KeyEventKinds.None
        && (kinds & (KeyEventKinds.All | KeyEventKinds.NewKeys)) != KeyEventKinds.None;
}
