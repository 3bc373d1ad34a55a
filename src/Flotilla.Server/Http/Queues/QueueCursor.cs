using System.Buffers.Text;
using System.Globalization;

namespace Flotilla.Server.Http.Queues;

/// <summary>The opaque cursor of the routes under <c>/queues</c>. It works at any node, and never expires.</summary>
/// <param name="BeganMs">
/// The shard's time when the first page was read. A retry or a purge skips jobs that are newer, because it might otherwise never end.
/// </param>
/// <param name="Next">The key at which the next page begins.</param>
internal sealed record QueueCursor(long BeganMs, ReadOnlyMemory<byte> Next)
{
    /// <summary>Parses what <see cref="ToString"/> returns. Returns null for any other text.</summary>
    public static QueueCursor? Parse(ReadOnlySpan<char> text)
    {
        var dot = text.IndexOf('.');
        if (dot <= 0 || !long.TryParse(text[..dot], NumberStyles.None, CultureInfo.InvariantCulture, out var beganMs))
        {
            return null;
        }

        var isKey = PercentEncoding.TryDecodeBase64(text[(dot + 1)..], out var next)
            && next.Length is > 0 and <= Shards.Hosting.ReplicaOptions.LongestKeyBytes;
        return isKey ? new QueueCursor(beganMs, next) : null;
    }

    /// <inheritdoc/>
    public override string ToString() => string.Create(CultureInfo.InvariantCulture, $"{BeganMs}.{Base64Url.EncodeToString(Next.Span)}");
}
