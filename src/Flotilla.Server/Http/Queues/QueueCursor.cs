using System.Buffers.Text;
using System.Globalization;
using Version = Flotilla.Data.Version;

namespace Flotilla.Server.Http.Queues;

/// <summary>The opaque cursor of the routes under <c>/queues</c>. It works at any node, and never expires.</summary>
/// <remarks>The text is <c>0.KEY</c> or <c>0.KEY.VERSION</c>. Release 1.10.0 has a time in place of the zero, which is ignored.</remarks>
/// <param name="Next">The key at which the next page begins.</param>
/// <param name="Began">
/// For a retry or a purge: the highest version that a job could have when the operation began. Null in the cursor of a listing.
/// </param>
internal sealed record QueueCursor(ReadOnlyMemory<byte> Next, Version? Began = null)
{
    /// <summary>Parses what <see cref="ToString"/> returns. Returns null for any other text.</summary>
    public static QueueCursor? Parse(ReadOnlySpan<char> text)
    {
        var parts = text.ToString().Split('.', count: 3);
        if (parts.Length < 2 || !long.TryParse(parts[0], NumberStyles.None, CultureInfo.InvariantCulture, out _))
        {
            return null;
        }

        if (!PercentEncoding.TryDecodeBase64(parts[1], out var next) || next.Length is 0 or > Shards.Hosting.ReplicaOptions.LongestKeyBytes)
        {
            return null;
        }

        if (parts.Length == 2)
        {
            return new QueueCursor(next);
        }

        return Version.TryParse(parts[2], out var began) ? new QueueCursor(next, began) : null;
    }

    /// <inheritdoc/>
    public override string ToString() => $"0.{Base64Url.EncodeToString(Next.Span)}{(Began is { } began ? $".{began}" : "")}";
}
