using System.Buffers;
using System.IO.Pipelines;

namespace Flotilla.Server.Http;

/// <summary>A body that is small enough to be read whole.</summary>
internal static class ShortBody
{
    private const int MaxBytes = 64 << 10;

    /// <summary>Reads and parses the body. Returns the parsed request, or an error message for the client.</summary>
    /// <param name="exchange">The request.</param>
    /// <param name="parse">Parses the bytes.</param>
    /// <param name="maxBytes">The maximum size of the body.</param>
    public static async Task<(T? Request, string? Problem)> ReadAsync<T>(
        HttpExchange exchange, Func<ReadOnlySequence<byte>, (T? Request, string? Problem)> parse, int maxBytes = MaxBytes)
        where T : class
    {
        var body = exchange.Body;
        while (true)
        {
            var read = await body.ReadAsync();
            if (read.Buffer.Length > maxBytes)
            {
                body.AdvanceTo(read.Buffer.End);
                return (null, $"The body is over {maxBytes} bytes.");
            }

            if (read.IsCompleted)
            {
                var answer = parse(read.Buffer);
                body.AdvanceTo(read.Buffer.End);
                exchange.ThrowIfPermissionsAreLost();
                return answer;
            }

            // Consume nothing, so that the next read returns the whole body so far.
            body.AdvanceTo(read.Buffer.Start, read.Buffer.End);
        }
    }
}
