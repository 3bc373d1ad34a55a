namespace Flotilla.Redis.Collections;

/// <summary>
/// A list of B+tree pages that no longer belong to any <see cref="Collection"/>, each standing for its whole subtree. Deleting a million
/// elements only writes this list as one hidden record, and the pages are removed later.
/// <para>The record is written with an expiry time that is due immediately. Each time it expires, some of its pages are removed. So garbage
/// collection reuses the expiry of records, and needs no mechanism of its own to be replicated, moved, throttled and resumed.</para>
/// </summary>
/// <remarks><code>garbage = (height:u8  link) …</code></remarks>
internal sealed class Garbage
{
    /// <summary>An item with this height stands for the collection's <see cref="Hashes.FieldTimer"/>, and not for a page.</summary>
    public const int TimerHeight = byte.MaxValue;

    private const int ItemBytes = 1 + Link.Size;

    public List<(int Height, Link Link)> Pages { get; } = [];

    /// <summary>The record for the pages and the timer of a value that is deleted or overwritten; null if it has neither.</summary>
    public static (byte[] Key, byte[] Value)? Of(ReadOnlyMemory<byte> value)
    {
        if (Root.Read(value) is not { } root || root is { Height: 0, ExpiringFields: 0 })
        {
            return null;
        }

        var garbage = new Garbage();
        if (root.Height > 0)
        {
            garbage.AddChildren(new Page(0, root.Height, root.Top));
        }

        if (root.ExpiringFields > 0)
        {
            garbage.Add(TimerHeight, link: default);
        }

        return (Root.KeyOf(HiddenKind.Garbage, root.Id.Span, root.NextPage), garbage.Encode());
    }

    public void Add(int height, Link link) => Pages.Add((height, link));

    public byte[] Encode()
    {
        var value = new byte[Pages.Count * ItemBytes];
        foreach (var (i, (height, link)) in Pages.Index())
        {
            value[i * ItemBytes] = (byte)height;
            link.Write(value.AsSpan((i * ItemBytes) + 1));
        }

        return value;
    }

    /// <summary>Adds the pages that <see cref="Encode"/> has written.</summary>
    public void AddEncoded(ReadOnlySpan<byte> value)
    {
        for (var rest = value; !rest.IsEmpty; rest = rest[ItemBytes..])
        {
            Add(rest[0], Link.Read(rest[1..]));
        }
    }

    public void AddChildren(Page page) => page.Cells().ForEach(cell => Add(page.Height - 1, page.LinkOf(cell)));
}
