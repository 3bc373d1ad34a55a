using System.Collections.Concurrent;
using System.Net.Http;
using System.Net.Sockets;
using System.Security.Authentication;
using System.Security.Cryptography;
using Flotilla.Contracts.Http;
using Flotilla.Contracts.Security;
using Flotilla.Machines.Disk;
using Flotilla.Wire.Rpc;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node;

/// <summary>
/// Tracks the operations that currently fail in this process and are being retried. Each such obstacle is logged once when it begins and
/// once when it ends, and meanwhile <see cref="ProblemsOf"/> returns a warning for the <see cref="ProblemRegistry"/>. Thread-safe.
/// </summary>
/// <param name="log">The process's log.</param>
public sealed class Obstacles(ILogger log)
{
    private readonly ConcurrentDictionary<string, string> _reasonByOperation = new(StringComparer.Ordinal);

    /// <summary>The present obstacles in words, each with cause and remedy.</summary>
    public IReadOnlyList<string> Warnings =>
    [
        .. _reasonByOperation
            .OrderBy(static obstacle => obstacle.Key, StringComparer.Ordinal)
            .Select(static obstacle => Describe(obstacle.Key, obstacle.Value)),
    ];

    /// <summary>The present obstacles as a <see cref="ProblemSource"/>.</summary>
    public IEnumerable<StatusProblem> ProblemsOf(ReportingProcess process) => Warnings.Select(text => ProblemOf(process, text));

    /// <summary>Makes a <see cref="ProblemSource"/> for a component that tracks, logs and retries its failures itself.</summary>
    /// <param name="what">What may fail, to begin a sentence with.</param>
    /// <param name="reason">Returns why it fails at present, with the remedy, or null.</param>
    public static ProblemSource SourceOf(string what, Func<string?> reason) =>
        process => reason() is { } why ? [ProblemOf(process, Describe(what, why))] : [];

    /// <summary>
    /// Whether a failure may be transient: it comes from outside the program, such as from files, the network or a limit of the machine, so
    /// a retry may succeed. Any other failure is a bug.
    /// </summary>
    public static bool MayPass(Exception failure) => failure switch
    {
        AggregateException several => several.InnerExceptions.All(MayPass),
        IOException or UnauthorizedAccessException or SocketException or HttpRequestException or RpcException => true,
        AuthenticationException or CryptographicException or CredentialsException => true,
        TimeoutException or OperationCanceledException => true,
        _ => false,
    };

    /// <summary>Runs work that the caller retries later if it fails.</summary>
    /// <returns>False after a transient failure. Other exceptions are thrown.</returns>
    /// <inheritdoc cref="Note(string, Exception)"/>
    public bool Try(string what, Action work)
    {
        ArgumentNullException.ThrowIfNull(work);
        try
        {
            work();
            End(what);
            return true;
        }
        catch (Exception e) when (MayPass(e))
        {
            Note(what, e);
            return false;
        }
    }

    /// <summary>Notes a failure that is tried again.</summary>
    /// <param name="what">What fails, to begin a sentence with: "the check of the memory".</param>
    /// <param name="failure">The failure.</param>
    public void Note(string what, Exception failure)
    {
        ArgumentNullException.ThrowIfNull(failure);
        Note(what, failure is IOException or UnauthorizedAccessException ? NoSpace.ReasonOf(failure) : failure.Message);
    }

    /// <inheritdoc cref="Note(string, Exception)"/>
    /// <param name="what">What fails.</param>
    /// <param name="reason">The cause and the remedy.</param>
    public void Note(string what, string reason)
    {
        ArgumentNullException.ThrowIfNull(reason);
        reason = reason.TrimEnd('.', ' ');
        var isNew = !_reasonByOperation.ContainsKey(what);

        // The reason may differ in each attempt. The status shows the newest reason, but only the first is logged.
        _reasonByOperation[what] = reason;
        if (isNew && log.IsEnabled(LogLevel.Warning))
        {
            log.Fails(Capitalize(Describe(what, reason)));
        }
    }

    /// <summary>Notes that an operation has succeeded, which clears its obstacle if it had one.</summary>
    public void End(string what)
    {
        var hadObstacle = !_reasonByOperation.IsEmpty && _reasonByOperation.TryRemove(what, out _);
        if (hadObstacle && log.IsEnabled(LogLevel.Information))
        {
            log.WorksAgain(Capitalize(what));
        }
    }

    /// <summary>Removes the obstacle of an operation that is no longer retried.</summary>
    public void Forget(string what) => _reasonByOperation.TryRemove(what, out _);

    private static StatusProblem ProblemOf(ReportingProcess process, string text) =>
        new(StatusProblem.Warning, $"{process}: {text}") { Kind = StatusKinds.Retrying, Node = process.Id.Value };

    private static string Capitalize(string sentence) => char.ToUpperInvariant(sentence[0]) + sentence[1..];

    private static string Describe(string what, string reason) => $"{what} fails, and is tried again: {reason}";
}
