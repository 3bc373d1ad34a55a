using System.Net;
using System.Net.Sockets;
using System.Security.Authentication;
using System.Xml;
using Amazon.Runtime;
using Flotilla.Contracts;
using Flotilla.Server;

namespace Flotilla.Backup.Stores;

/// <summary>
/// Retries requests to an object store, or to the source of its credentials. The SDK's own retries give up within seconds, but wait
/// forever for an unresponsive server.
/// </summary>
/// <param name="server">The server's address or name, for messages.</param>
/// <param name="timeout">How long one request may keep failing.</param>
/// <param name="time">The clock.</param>
/// <param name="warn">Reports failures, at most one a minute.</param>
internal sealed class S3Retries(string server, TimeSpan timeout, TimeProvider time, Action<string> warn)
{
    private static readonly TimeSpan LongestPause = TimeSpan.FromSeconds(2);

    private long _nextWarningAtMs = long.MinValue;

    /// <summary>The clock.</summary>
    public TimeProvider Time => time;

    /// <summary>Refreshed before each attempt; null if the requests need no credentials, or use a fixed key.</summary>
    public S3CloudCredentials? Credentials { get; init; }

    /// <summary>
    /// Sends a request until it succeeds. An attempt is cancelled if it makes no progress for a quarter of the timeout, so a long request
    /// must call the action that it receives whenever it makes progress.
    /// </summary>
    /// <exception cref="FileNotFoundException">The object or the upload is missing.</exception>
    /// <exception cref="StoreException">The request is refused, or has failed for too long.</exception>
    public async Task<T> SendAsync<T>(string what, Func<Action, CancellationToken, Task<T>> request, CancellationToken stop)
    {
        var begun = time.GetTimestamp();
        var idleTimeout = timeout / 4;
        var pause = TimeSpan.FromMilliseconds(100);
        for (var isFirstAttempt = true; ; isFirstAttempt = false)
        {
            if (Credentials is not null)
            {
                await Credentials.RefreshAsync(stop);
            }

            using var limit = new TimeLimit(idleTimeout, time, stop);
            try
            {
                return await request(() => limit.Restart(idleTimeout), limit.Token);
            }
            catch (Exception problem) // The SDK passes on whatever its parsers and its sources of credentials throw.
            {
                stop.ThrowIfCancellationRequested();
                var hasTimedOut = limit.IsCancellationRequested;
                var why = hasTimedOut ? $"it was silent for {Durations.Show(idleTimeout)}" : ReasonOf(problem);
                var message = Printable.Field($"{server} could not {what}: {why}");
                if (!hasTimedOut && !IsTransient(problem))
                {
                    throw problem is AmazonServiceException { StatusCode: HttpStatusCode.NotFound }
                        ? new FileNotFoundException(message)
                        : new StoreException(message);
                }

                if (!isFirstAttempt && time.GetElapsedTime(begun) >= timeout)
                {
                    throw new StoreException(message, FailureKind.Unavailable);
                }

                if (time.MonotonicMs() >= _nextWarningAtMs)
                {
                    _nextWarningAtMs = time.MonotonicMs() + 60_000;
                    warn($"{message}. Trying again for {Durations.Show(timeout)}");
                }
            }

            await Task.Delay(pause, time, stop);
            pause = pause * 2 < LongestPause ? pause * 2 : LongestPause;
        }
    }

    private static bool IsTransient(Exception problem) => problem switch
    {
        AmazonServiceException { ErrorCode: "RequestTimeout" or "BadDigest" or "IncompleteBody" or "OperationAborted" } => true,
        AmazonServiceException { ErrorCode: "Throttling" or "IDPCommunicationError" } => true, // STS sends these with status 400.

        // No error status, Request Timeout, Too Many Requests, and all server errors except Not Implemented.
        AmazonServiceException { StatusCode: var status } => (int)status is < 300 or 408 or 429 or (>= 500 and not 501),
        { InnerException: AuthenticationException } => false,
        _ => problem is HttpRequestException or IOException or SocketException or OperationCanceledException or TimeoutException
            or XmlException,
    };

    private static string ReasonOf(Exception problem) => problem switch
    {
        // Ambiguous is status 300. "Error making request" begins the SDK's own text for a response without a message.
        AmazonServiceException { StatusCode: >= HttpStatusCode.Ambiguous } error => $"it answered {(int)error.StatusCode} {error.ErrorCode}"
            + (error.Message.StartsWith("Error making request", StringComparison.Ordinal) ? "" : $" ({error.Message})"),
        XmlException => "its response is truncated, or does not come from an object store",
        _ => problem.GetBaseException().Message.TrimEnd('.'),
    };
}
