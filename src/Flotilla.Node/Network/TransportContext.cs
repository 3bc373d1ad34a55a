using Flotilla.Contracts.Security;
using Flotilla.Wire.Peers;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node.Network;

/// <summary>What the parts of a <see cref="PeerTransport"/> share, including the tasks that its end waits for. Thread-safe.</summary>
internal sealed class TransportContext(TransportOptions options, ILogger log, CancellationToken stopping)
{
    private readonly Lock _gate = new();
    private readonly List<Task> _tasks = [];
    private readonly TaskCompletionSource<Hello> _started = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>The timeouts and limits.</summary>
    public TransportOptions Options => options;

    /// <summary>The certificates that this process presents and trusts; null without TLS.</summary>
    public Credentials? Credentials => options.Credentials;

    /// <summary>The log.</summary>
    public ILogger Log => log;

    /// <summary>Cancelled when the transport stops.</summary>
    public CancellationToken Stopping => stopping;

    /// <summary>The links to the other processes.</summary>
    public PeerLinks Links { get; } = new();

    /// <summary>Refuses the processes of other clusters.</summary>
    public ClusterGuard Guard { get; } = new();

    /// <summary>This process's Hello. It completes when the transport starts.</summary>
    public Task<Hello> Self => _started.Task;

    /// <summary>Receives everything that arrives. It is set before the first stream opens.</summary>
    public IPeerEvents Events { get; private set; } = null!;

    /// <summary>Marks the transport as started. Returns false if it has started before.</summary>
    public bool TryStart(Hello self, IPeerEvents events)
    {
        Events = events;
        return _started.TrySetResult(self);
    }

    /// <summary>Stores a task until it ends, so that stopping waits for it.</summary>
    public void Own(Task task)
    {
        lock (_gate)
        {
            _tasks.RemoveAll(static t => t.IsCompleted);
            _tasks.Add(task);
        }
    }

    /// <summary>Completes when the tasks that were passed to <see cref="Own"/> have ended.</summary>
    public Task WaitForTasksAsync()
    {
        Task[] tasks;
        lock (_gate)
        {
            tasks = [.. _tasks];
        }

        return Task.WhenAll(tasks);
    }

    /// <summary>Fails a handshake while a test partitions this process.</summary>
    /// <exception cref="HandshakeException">The lab has partitioned this process from all others.</exception>
    public void ThrowIfPartitioned()
    {
        if (options.IsPartitioned())
        {
            throw new HandshakeException("this process is partitioned from all others, for a test");
        }
    }

    /// <summary>Why a process can't take part at the cluster's format level; null if it can.</summary>
    public string? RefusalOfRelease(Hello remote) => remote.Release.RefusalAt(Events.Level) is { } refusal
        ? $"{(remote.IsRouter ? "router" : "node")} {remote.Node} {refusal}"
        : null;
}
