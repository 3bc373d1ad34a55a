using Flotilla.Calls;
using Flotilla.Calls.Sessions;
using Flotilla.Machines.Sockets;

namespace Flotilla.Node.Gateways;

/// <summary>
/// One <see cref="CallRunner"/> for each event loop, each with its own lock and its own sessions, so that the writes of different loops do
/// not wait for each other. A call must stay with the runner that began it, whichever thread continues it. Thread-safe.
/// </summary>
internal sealed class CallRunners : IDisposable
{
    private readonly CallRunner[] _runners;

    /// <summary>Creates runners without sessions.</summary>
    /// <param name="loops">The number of event loops.</param>
    /// <param name="targets">Chooses where attempts are sent.</param>
    /// <param name="replicas">Sends the attempts.</param>
    /// <param name="openingTimeout">The timeout for opening a session.</param>
    public CallRunners(int loops, ITargets targets, IReplicas replicas, TimeSpan openingTimeout)
    {
        _runners = new CallRunner[loops];
        for (var i = 0; i < loops; i++)
        {
            var book = new SessionBook(targets, openingTimeout.TotalMilliseconds, (ulong)Machine.Current.Random.NextInt64());
            _runners[i] = new CallRunner(book, replicas);
        }
    }

    /// <summary>The runner for transactions and scans, and for the threads of the pool.</summary>
    public CallRunner First => _runners[0];

    /// <summary>The runner for a call that begins on this thread.</summary>
    public CallRunner OfThisThread => EventLoops.OfThisThread(_runners);

    /// <inheritdoc cref="CallRunner.CloseSessionsAsync"/>
    public Task CloseSessionsAsync(TimeSpan timeout) => Task.WhenAll(Array.ConvertAll(_runners, one => one.CloseSessionsAsync(timeout)));

    /// <inheritdoc cref="CallRunner.Dispose"/>
    public void Dispose() => Array.ForEach(_runners, static runner => runner.Dispose());
}
