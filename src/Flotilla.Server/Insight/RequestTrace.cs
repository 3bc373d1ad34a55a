using Flotilla.Contracts.Http;
using Flotilla.Node;

namespace Flotilla.Server.Insight;

/// <summary>
/// Follows a request of HTTP or gRPC. The gateway tells it the keys, and a protocol says who has sent it, but only when that is needed.
/// Only requests with keys can be slow: watches, backups and changes of the cluster take long on purpose. One task uses it.
/// </summary>
internal abstract class RequestTrace(Traffic traffic) : IRequestTrace
{
    private ReadOnlyMemory<byte> _first;
    private int _keys;

    /// <summary>The timestamp of its arrival.</summary>
    protected abstract long Began { get; }

    /// <summary>Its route or method, without any text of the client.</summary>
    protected abstract string Command { get; }

    protected abstract ClientDocument Client { get; }

    /// <summary>The client's port.</summary>
    protected abstract int Port { get; }

    /// <inheritdoc/>
    public void Note(ReadOnlyMemory<byte> key, bool isWrite)
    {
        if (_keys++ == 0)
        {
            _first = key;
        }

        if (traffic.Samples.Wants(Began, (uint)_keys, out var lot))
        {
            traffic.Samples.Add(Began, new Sample(Shown.Cut(key.Span), isWrite, Client, lot));
        }
    }

    /// <inheritdoc/>
    public void NoteListing(ReadOnlyMemory<byte> prefix)
    {
        Note(default, isWrite: false);
        _first = prefix;
    }

    /// <summary>The request is answered. The trace may then follow another one.</summary>
    public void End()
    {
        var micros = (Machine.Current.GetTimestamp() - Began) / 1000;
        if (_keys > 0 && traffic.Slow.IsSlow(micros) && traffic.Slow.Wants(Command, script: null, micros))
        {
            traffic.Slow.Add(new SlowRequest(Command, micros, Client, Port) { Batch = _keys }, _first.Span);
        }

        (_first, _keys) = (default, 0);
    }
}
