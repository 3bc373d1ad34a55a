using System.Buffers.Binary;
using Flotilla.Raft;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Network;

/// <summary>
/// Pub/sub between nodes: sends the messages that clients publish here to all connected nodes, and delivers those of other nodes.
/// <para>An ordered publish has two phases. First the messages are sent as <i>held</i>: they enter the subscribers' queues, but stay
/// invisible. A <i>question</i> (<see cref="PubSubQuestions"/>) follows them, which each node answers with its subscriber counts. Then a
/// <i>release</i> makes the messages visible. A stream is the connection to one node.</para>
/// <see cref="Publishers"/> explains when subscribers learn that messages may be missing. Thread-safe.
/// </summary>
/// <remarks>
/// <para>Why no message overtakes one that <see cref="PublishInOrderAsync"/> has answered, or that a subscriber has seen:</para>
/// <para>1. <b>A node answers the question that follows held messages once they are in its subscribers' queues.</b> Whatever is published
/// after that answer is queued behind them.</para>
/// <para>2. <b>The publisher and all subscribers wait until each node has answered or was given up.</b> Only then are the messages
/// released.</para>
/// <para>3. <b>A node that was given up gets no release.</b> When it is notified, or the stream ends or stays silent, it disconnects the
/// subscribers of the held messages. So none of them sees a message too late, whatever the clocks and the network do.</para>
/// <para>4. <b>A node that is not asked gets only a message's channel name</b>, and disconnects that channel's subscribers.</para>
/// </remarks>
internal sealed partial class PubSubBroadcast : IPubSubBroadcast, IAsyncDisposable
{
    private readonly Func<IEnumerable<IPublicationStream?>> _streams;
    private readonly PeriodicCheck _delivery;
    private readonly Lock _sending = new();
    private readonly PubSubQuestions _questions = new();
    private readonly TaskCompletionSource _allConnected = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private Task _start = Task.CompletedTask; // Completes when the other nodes are connected, or the wait for them has timed out.
    private volatile ISubscribers? _subscribers;
    private volatile Action<ReadOnlyMemory<byte>>? _onNote;
    private ulong _published;
    private Instant _quietSince = ProcessStart();
    private Instant _requestedAt;
    private bool _isIdle = true; // The delivery task is idle, and does not check questions.
    private bool _hasEnded;
    private bool _isDisposed;

    /// <summary>Creates the broadcast over a node's open streams. A stream must leave that list before <see cref="Part"/>.</summary>
    public PubSubBroadcast(Func<IEnumerable<IPublicationStream?>> streams)
    {
        _streams = streams;
        _delivery = new PeriodicCheck("the delivery of published messages", () => Deliver(NodeClock.Now));
    }

    private IEnumerable<IPublicationStream> Receivers =>
        _streams().OfType<IPublicationStream>().Where(static stream => Publishers.TakesPart(stream.Remote));

    /// <inheritdoc/>
    public void Serve(ISubscribers subscribers, Action<ReadOnlyMemory<byte>> hear)
    {
        _onNote = hear;
        _subscribers = subscribers;
        _delivery.Wake();
    }

    /// <summary>Names the nodes that should connect after the start. Clients may have come before them.</summary>
    /// <param name="nodes">The other nodes of the cluster.</param>
    /// <param name="timeout">Completes when publishers should stop waiting for these nodes; null for the timeout of a silent node.</param>
    /// <param name="isGone">See <see cref="Publishers.Expect"/>.</param>
    public void Expect(IEnumerable<NodeId> nodes, Task? timeout = null, Func<NodeId, bool>? isGone = null)
    {
        lock (_receiving)
        {
            _publishers.Expect(nodes, NodeClock.Now, isGone);
            if (_publishers.ExpectsAny)
            {
                timeout ??= Machine.Current.Delay(TimeSpan.FromMilliseconds(PubSubQuestions.SilenceMs));
                _start = Waits.Any(_allConnected.Task, timeout);
            }
        }
    }

    /// <summary>Begins to pass on messages of other nodes.</summary>
    public void Start(Obstacles obstacles, Action<Exception>? fatal) => _delivery.Start(obstacles, fatal);

    /// <inheritdoc/>
    public void Tell(ReadOnlyMemory<byte> note)
    {
        lock (_sending)
        {
            if (!_hasEnded)
            {
                EnqueueForAll(new Publication(_published, PublicationKind.Note, default, note));
            }
        }

        Flush();
    }

    /// <inheritdoc/>
    public int[] Publish(IReadOnlyList<ChannelMessage> messages) => Send(messages, isInOrder: false, out _);

    /// <inheritdoc/>
    public async ValueTask<int[]> PublishInOrderAsync(IReadOnlyList<ChannelMessage> messages)
    {
        await _start;
        var counts = Send(messages, isInOrder: true, out var question);
        if (question is not null)
        {
            await question.Result;

            // An answer has one count for each message. A node with fewer counts has missed messages, and has disconnected its subscribers.
            foreach (var (_, bytes) in question.Answers.Where(answer => answer.Bytes.Length == counts.Length * sizeof(int)))
            {
                for (var i = 0; i < counts.Length; i++)
                {
                    counts[i] += BinaryPrimitives.ReadInt32LittleEndian(bytes.Span[(i * sizeof(int))..]);
                }
            }
        }

        return counts;
    }

    /// <inheritdoc/>
    public async ValueTask<List<ReadOnlyMemory<byte>>> RequestAsync(ReadOnlyMemory<byte> question)
    {
        await _start;
        Question? requested = null;
        lock (_sending)
        {
            foreach (var stream in Receivers.Where(stream => !_isDisposed && !_questions.IsBehind(stream)))
            {
                requested ??= Begin(holdsMessages: false);
                _questions.Request(stream, requested, question);
            }
        }

        if (requested is null)
        {
            return [];
        }

        Flush();
        await requested.Result;
        return requested.Answers.ConvertAll(static answer => answer.Bytes);
    }

    /// <summary>Tells the other nodes that this one publishes nothing more, so that they do not report its messages as missing.</summary>
    /// <returns>Completes when the nodes that answer have the news, so that the streams can be closed.</returns>
    public async Task EndAsync()
    {
        lock (_sending)
        {
            _hasEnded = true;
            EnqueueForAll(new Publication(_published, PublicationKind.Last));
        }

        Flush();
        _ = await RequestAsync(question: default); // A node answers an empty question after all that came before it.
    }

    /// <summary>A stream has begun, and nothing was received on it yet.</summary>
    public void Greet(IPublicationStream stream)
    {
        lock (_receiving)
        {
            ReportLoss(_publishers.Up(stream.Remote));
        }

        if (Publishers.TakesPart(stream.Remote))
        {
            lock (_sending)
            {
                stream.Enqueue(new Publication(_published, _hasEnded ? PublicationKind.Last : PublicationKind.Count)
                {
                    QuietMs = (ulong)Math.Max(1, NodeClock.Now.MsSince(_quietSince)),
                });
            }

            stream.FlushIfDirty();
        }

        lock (_receiving)
        {
            if (!_publishers.ExpectsAny)
            {
                _allConnected.TrySetResult();
            }
        }
    }

    /// <summary>Stops the broadcast, and wakes everything that still waits.</summary>
    public async ValueTask DisposeAsync()
    {
        await _delivery.DisposeAsync();
        List<Question> done = [];
        lock (_sending)
        {
            _hasEnded = true;
            _isDisposed = true;
            _questions.End(done);
        }

        Array.ForEach(_incoming.Keys.ToArray(), Forget);
        done.ForEach(Finish);
    }

    /// <summary>Subscribers may connect while the process still loads its data, long before this object exists.</summary>
    private static Instant ProcessStart() => NodeClock.Now.PlusMs(-Machine.Current.Uptime.TotalMilliseconds);

    /// <summary>Gives messages to the streams and to the subscribers here. The question is null if no node is waited for.</summary>
    private int[] Send(IReadOnlyList<ChannelMessage> messages, bool isInOrder, out Question? question)
    {
        var counts = new int[messages.Count];
        question = null;
        ReportBeforeMessage();

        // The lock gives the subscribers here the same order as other nodes.
        lock (_sending)
        {
            if (_hasEnded)
            {
                return counts;
            }

            var first = _published + 1;
            _published += (ulong)messages.Count;
            _quietSince = NodeClock.Now;
            foreach (var stream in Receivers)
            {
                var kind = PublicationKind.Message;
                if (isInOrder)
                {
                    // A node that still owes an overdue answer is not asked, and gets only the channel names (rule 4).
                    kind = _questions.IsBehind(stream) ? PublicationKind.Skipped : PublicationKind.Held;
                }

                for (var i = 0; i < messages.Count; i++)
                {
                    var payload = kind == PublicationKind.Skipped ? default : messages[i].Payload;
                    stream.Enqueue(new Publication(first + (ulong)i, kind, messages[i].Channel, payload));
                }

                if (kind == PublicationKind.Held)
                {
                    question ??= Begin(holdsMessages: true);
                    _questions.Request(stream, question, bytes: default);
                }
            }

            for (var i = 0; i < counts.Length; i++)
            {
                counts[i] = _subscribers?.Take(messages[i], question?.Release?.Task ?? ISubscribers.Released) ?? 0;
            }
        }

        Flush();
        return counts;
    }

    private Question Begin(bool holdsMessages)
    {
        _requestedAt = NodeClock.Now;
        if (_isIdle)
        {
            _isIdle = false;
            _delivery.Wake();
        }

        return _questions.Begin(holdsMessages);
    }

    /// <summary>No node is waited for any more: releases the messages, and answers the client.</summary>
    private void Finish(Question question)
    {
        if (question.Release is { } release)
        {
            ReportBeforeMessage();
            question.Answers.ForEach(answer => answer.From.Enqueue(new Publication(question.Number, PublicationKind.Release)));
            release.SetResult(null);
        }

        Flush(); // Flush first, so that a crash right after the answer to the client rarely loses the release.
        question.Set(true);
    }

    private void EnqueueForAll(in Publication publication)
    {
        foreach (var stream in Receivers)
        {
            stream.Enqueue(publication);
        }
    }

    private void Flush()
    {
        foreach (var stream in Receivers)
        {
            stream.FlushIfDirty();
        }
    }
}
