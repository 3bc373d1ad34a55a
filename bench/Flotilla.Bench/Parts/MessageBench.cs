using System.Diagnostics;
using Flotilla.Contracts;
using Flotilla.Raft;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Rpc;
using Proto = Flotilla.Wire.Protos;

namespace Flotilla.Bench.Parts;

/// <summary>Sends frames of 200 bytes over the stream between nodes to a server in this process, which returns each.</summary>
/// <param name="encodes">Both ends encode and decode each frame anew.</param>
internal sealed class MessageBench(bool encodes)
{
    private const int InFlight = 64;

    private static readonly PeerFrame Sample = NewSample();
    private static readonly Proto.PeerFrame Encoded = PeerCodec.ToProto(Sample);

    public async Task RunAsync()
    {
        var services = new RpcServices().Duplex(PeerCodec.StreamPath, ServeAsync);
        await using var listener = await RpcListener.StartAsync(new HostPort("127.0.0.1", 0), services);
        using var channel = new RpcChannel(new HostPort("127.0.0.1", listener.Port));
        await using var duplex = await channel.OpenDuplexAsync(PeerCodec.StreamPath, TimeSpan.FromSeconds(5));
        for (var i = 0; i < InFlight; i++)
        {
            duplex.Write(Encoded);
        }

        await duplex.FlushAsync();
        _ = await EchoAsync(duplex, TimeSpan.FromSeconds(1));
        var began = Environment.CpuUsage.TotalTime;
        var count = await EchoAsync(duplex, TimeSpan.FromSeconds(5));
        var us = (Environment.CpuUsage.TotalTime - began).TotalMicroseconds / count;
        Console.WriteLine($"a message and its echo, {(encodes ? "with" : "without")} encoding, {InFlight} in flight: {us:F2} µs");
    }

    private static PeerFrame NewSample()
    {
        var frame = new PeerFrame { ClusterId = 42 };
        var entry = new Entry(new(100_001), new(3), EntryKind.Command, new byte[141]);
        frame.Messages.Add(new PeerEnvelope(new GroupId(7), new AppendEntries(new(3), new(100_000), new(3), [entry], new(100_000), 77)));
        return frame;
    }

    private async Task<RpcStatus> ServeAsync(RpcDuplex duplex)
    {
        _ = await EchoAsync(duplex, TimeSpan.MaxValue);
        return RpcStatus.Ok;
    }

    private async Task<long> EchoAsync(RpcDuplex duplex, TimeSpan time)
    {
        var (frame, count, watch) = (new PeerFrame(), 0L, Stopwatch.StartNew());
        while (watch.Elapsed < time && await duplex.WaitToReadAsync(duplex.Closed))
        {
            for (; duplex.TryRead(out var bytes); count++)
            {
                if (encodes)
                {
                    PeerCodec.Decode(bytes, frame);
                }

                duplex.Write(encodes ? PeerCodec.ToProto(frame) : Encoded);
            }

            await duplex.FlushAsync(duplex.Closed);
        }

        return count;
    }
}
