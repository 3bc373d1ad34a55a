using Flotilla.Contracts.Http;
using Flotilla.Node;

namespace Flotilla.Server.Insight;

/// <summary>
/// Traces an HTTP or gRPC request. The gateway reports the keys, and the protocol's subclass identifies the client, but only on demand.
/// Only requests with keys can count as slow, because watches, backups and cluster changes are expected to take long. Not thread-safe.
/// </summary>
internal abstract class RequestTrace(Traffic traffic) : IRequestTrace
{
    private ReadOnlyMemory<byte> _firstKey;
    private int _keyCount;

    /// <summary>The timestamp of the request's arrival.</summary>
    protected abstract long Began { get; }

    /// <summary>The request's route or method, without any text that the client chose.</summary>
    protected abstract string Command { get; }

    protected abstract ClientDocument Client { get; }

    /// <summary>The client's port.</summary>
    protected abstract int Port { get; }

    /// <inheritdoc/>
    public void Note(ReadOnlyMemory<byte> key, bool isWrite)
    {
        _keyCount++;
        if (_keyCount == 1)
        {
            _firstKey = key;
        }

        if (traffic.Samples.Wants(Began, (uint)_keyCount, out var lot))
        {
            traffic.Samples.Add(Began, new Sample(Shown.Cut(key.Span), isWrite, Client, lot));
        }
    }

    /// <inheritdoc/>
    public void NoteListing(ReadOnlyMemory<byte> prefix)
    {
        // A listing is sampled as a request without a key, so that its prefix is no hot key. The slow log shows the prefix.
        Note(default, isWrite: false);
        _firstKey = prefix;
    }

    /// <summary>Called when the request has been answered. The trace can then be reused for another request.</summary>
    public void End()
    {
        var micros = (Machine.Current.GetTimestamp() - Began) / 1000; // Timestamps are in nanoseconds.
        if (_keyCount > 0 && traffic.Slow.IsSlow(micros) && traffic.Slow.Wants(Command, script: null, micros))
        {
            traffic.Slow.Add(new SlowRequest(Command, micros, Client, Port) { Batch = _keyCount }, _firstKey.Span);
        }

        _firstKey = default;
        _keyCount = 0;
    }
}
