using System.Net.Sockets;
using System.Security.Authentication;

namespace Flotilla.Client;

/// <content>The renewal of leases.</content>
public sealed partial class FlotillaClient
{
    private int _renewingEndpoint;

    /// <summary>
    /// Gives a record a new time to live if it still has this value. This is for leases: it blocks, needs no thread of the pool, and
    /// also works after <see cref="Dispose"/>. It opens a connection of its own, and tries each endpoint once.
    /// </summary>
    /// <param name="key">The key.</param>
    /// <param name="value">The value that the record must have.</param>
    /// <param name="timeToLive">The record's life from now on.</param>
    /// <param name="timeout">How long to wait for each connection and each answer.</param>
    /// <returns>False if the record has another value or is gone, or if no node has confirmed the write.</returns>
    public bool TryRenew(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, TimeSpan timeToLive, TimeSpan timeout)
    {
        var first = Volatile.Read(ref _renewingEndpoint);
        foreach (var endpoint in Enumerable.Range(first, Options.Endpoints.Count).Select(next => next % Options.Endpoints.Count))
        {
            Volatile.Write(ref _renewingEndpoint, endpoint);
            try
            {
                using var connection = new BlockingConnection(Options.Endpoints[endpoint], Options.Credentials, timeout);
                var got = connection.Send(new KvRequest { Method = "GET", Key = key, RawAnswer = true });
                if (got.Status == 404 || (got.Status == 200 && !got.Body.Span.SequenceEqual(value.Span)))
                {
                    return false;
                }

                if (got is { Status: 200, ETag: { } version }
                    && connection.Send(PutOf(key, value, new PutOptions { IfVersion = version, TimeToLive = timeToLive })).Status == 200)
                {
                    return true;
                }
            }
            catch (Exception e) when (e is IOException or SocketException or AuthenticationException)
            {
                // The next endpoint may answer.
            }
        }

        return false;
    }
}
