using System.Buffers;
using System.Collections.Concurrent;
using Flotilla.Raft;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Network;

/// <content>Publications from other nodes wait in one queue for a dedicated task, because the threads that receive them also receive Raft
/// messages. A message that does not fit into the queue is reported as missing.</content>
internal sealed partial class PubSubBroadcast
{
    /// <summary>The most bytes of messages that wait for <see cref="Deliver"/>.</summary>
    private const long MaxWaitingBytes = 32 << 20;

    /// <summary>The limit for a question or answer. It exceeds the size of all channel names at a node, and of any command.</summary>
    private const int MaxAnswerBytes = 64 << 20;

    /// <summary>
    /// After this many checks without traffic from a node, subscribers stop waiting for its releases, since its stream may stay open much
    /// longer. A node that still sends traffic is not given up: it may itself be waiting for a third node.
    /// </summary>
    internal const int ChecksOfSilentPublisher = 30;

    /// <summary>The most arrivals that one run of <see cref="Deliver"/> passes on.</summary>
    private const int ArrivalsPerRun = 1000;

    /// <summary>The pause of the delivery task while it is idle, and how long after the last question it becomes idle.</summary>
    private const double IdleMs = 1000;

    private readonly Lock _receiving = new();
    private readonly Publishers _publishers = new();
    private readonly ConcurrentQueue<Arrival> _waiting = new();
    private long _waitingBytes;
    private volatile bool _isLossReportLast; // A report of missing messages is queued, and no message is queued behind it.
    private volatile bool _hasMissed; // A subscriber may have missed a message since the last CloseMissed.

    // Only the delivery task uses these.
    private readonly Dictionary<IPublicationStream, IncomingPublications> _incoming = [];
    private readonly List<Question> _done = [];
    private Instant _checkedAt;
    private Instant? _lostUntil; // Messages published before this time were lost, because no subscribers were set yet.

    /// <summary>A stream has ended, and nothing is received on it any more.</summary>
    public void Part(IPublicationStream stream)
    {
        lock (_receiving)
        {
            _publishers.Down(stream.Remote, NodeClock.Now);
            Queue(new Arrival(stream, null));
        }
    }

    /// <summary>A publication of another node has arrived. Never blocks.</summary>
    public void Receive(IPublicationStream from, in Publication publication)
    {
        if (publication.IsControl)
        {
            Queue(new Arrival(from, publication));
            return;
        }

        if (publication.Kind == PublicationKind.Note)
        {
            _onNote?.Invoke(publication.Message);
        }

        lock (_receiving)
        {
            var isMessage = _publishers.Take(from.Remote, publication, out var missing);
            ReportLoss(missing, TimeSpan.FromMilliseconds(Math.Min(publication.QuietMs, int.MaxValue)));
            if (isMessage && Volatile.Read(ref _waitingBytes) + publication.Cost > MaxWaitingBytes)
            {
                ReportLoss($"too many messages of node {from.Remote.Node} came at once");
            }
            else if (isMessage)
            {
                Interlocked.Add(ref _waitingBytes, publication.Cost);
                _isLossReportLast = false;
                Queue(new Arrival(from, publication));
            }
        }
    }

    /// <summary>One run of the task: passes on what waits, and checks the nodes. Returns the milliseconds until the next run.</summary>
    internal double Deliver(Instant now)
    {
        var subscribers = _subscribers;
        if (subscribers is not null && _lostUntil is { } until)
        {
            _lostUntil = null;
            subscribers.Miss("this node was starting", TimeSpan.FromMilliseconds(Math.Max(0, now.MsSince(until))));
        }

        lock (_receiving)
        {
            while (_publishers.FindAbsent(now) is { } missing)
            {
                ReportLoss(missing);
            }
        }

        var handled = 0;
        for (; handled < ArrivalsPerRun && _waiting.TryDequeue(out var next); handled++)
        {
            HandleArrival(next, subscribers);
        }

        var isCheckDue = now.MsSince(_checkedAt) >= PubSubQuestions.CheckMs;
        var awaitsRelease = false;
        foreach (var (stream, incoming) in _incoming)
        {
            if (isCheckDue && incoming.CountSilence(stream.LastHeard) >= ChecksOfSilentPublisher)
            {
                incoming.GiveUp($"node {stream.Remote.Node} fell silent while messages were under way");
                _hasMissed = true;
            }

            awaitsRelease |= incoming.Holds;
        }

        CloseMissed();
        double pauseMs;
        lock (_sending)
        {
            if (isCheckDue)
            {
                _checkedAt = now;
                _questions.Check(_done);
            }

            // The task stays awake for a while, so that not every question has to wake it.
            _isIdle = now.MsSince(_requestedAt) > IdleMs && !_questions.Any && !awaitsRelease;
            pauseMs = _isIdle ? IdleMs : PubSubQuestions.CheckMs - now.MsSince(_checkedAt);
            if (handled == ArrivalsPerRun)
            {
                pauseMs = 0; // More arrivals may be waiting.
            }
        }

        _done.ForEach(Finish);
        _done.Clear();
        if (handled > 0 || pauseMs < IdleMs)
        {
            Flush();
        }

        return pauseMs;
    }

    private void Queue(Arrival arrival)
    {
        _waiting.Enqueue(arrival);
        _delivery.Wake();
    }

    /// <summary>
    /// Queues a report of missing messages, in order with the messages; a null reason means that none is missing. Consecutive reports are
    /// merged into one. An <paramref name="age"/> says how long ago the loss ended, so newer subscribers are not affected.
    /// </summary>
    private void ReportLoss(string? missing, TimeSpan age = default)
    {
        if (missing is not null && !_isLossReportLast)
        {
            _isLossReportLast = age == default; // Only a report for all subscribers can stand for later ones.
            Queue(new Arrival(null, null, missing, age));
        }
    }

    /// <summary>Disconnects subscribers that missed a message. This scans all subscribers, so one call covers many messages.</summary>
    private void CloseMissed()
    {
        if (_hasMissed)
        {
            _hasMissed = false;
            _subscribers?.CloseMissed();
        }
    }

    /// <summary>Keeps subscribers from seeing a new message while earlier ones are missing, or likely missing after a partition.</summary>
    private void ReportBeforeMessage()
    {
        CloseMissed();
        string? missing;
        lock (_receiving)
        {
            missing = _publishers.FindUnreachable();
        }

        if (missing is not null)
        {
            _subscribers?.Miss(missing);
        }
    }

    private void HandleArrival(in Arrival arrival, ISubscribers? subscribers)
    {
        if (arrival.From is not { } from)
        {
            // A report of a loss. End the merging first, so that a loss during the call below gets a report of its own.
            if (arrival.Age == default)
            {
                _isLossReportLast = false;
            }

            Miss(arrival.Missing!, arrival.Age, subscribers);
        }
        else if (arrival.Publication is not { } publication)
        {
            // The stream has ended.
            Forget(from);
            lock (_sending)
            {
                _questions.Part(from, _done);
            }
        }
        else if (publication.IsMessage)
        {
            Interlocked.Add(ref _waitingBytes, -publication.Cost);
            PassToSubscribers(from, publication, subscribers);
        }
        else
        {
            HandleControl(from, publication, subscribers);
        }
    }

    private void Miss(string reason, TimeSpan age, ISubscribers? subscribers)
    {
        if (subscribers is not null)
        {
            subscribers.Miss(reason, age);
        }
        else
        {
            // Remember the latest loss, for Deliver to report once subscribers are set.
            var until = NodeClock.Now.PlusMs(-age.TotalMilliseconds);
            if (_lostUntil is not { } known || until > known)
            {
                _lostUntil = until;
            }
        }
    }

    private void PassToSubscribers(IPublicationStream from, in Publication publication, ISubscribers? subscribers)
    {
        var message = new ChannelMessage(publication.Channel, publication.Message);
        if (subscribers is null)
        {
            _lostUntil = NodeClock.Now;
        }
        else if (publication.Kind == PublicationKind.Message)
        {
            ReportBeforeMessage();
            _ = subscribers.Take(message, ISubscribers.Released);
        }
        else if (publication.Kind == PublicationKind.Skipped)
        {
            // Only the channel's name has arrived, so the subscribers of that channel miss the message.
            if (subscribers.Take(message, Task.FromResult<string?>(TooLateFor(from))) > 0)
            {
                _hasMissed = true;
            }
        }
        else
        {
            // A held message: it is queued for the subscribers, who see it only when its publisher releases it.
            var batch = IncomingOf(from).Open ??= new HeldBatch();
            batch.Counts.Add(subscribers.Take(message, batch.Release.Task));
        }
    }

    private void HandleControl(IPublicationStream from, in Publication publication, ISubscribers? subscribers)
    {
        var incoming = IncomingOf(from);
        var number = publication.Number;
        switch (publication.Kind)
        {
            case PublicationKind.Part:
                incoming.Parts ??= new();
                if (incoming.Parts.WrittenCount < MaxAnswerBytes)
                {
                    incoming.Parts.Write(publication.Message.Span);
                }

                break;
            case PublicationKind.Question:
                // An empty question follows held messages, and asks for their subscriber counts.
                var question = incoming.JoinParts(publication.Message);
                var answer = question.IsEmpty ? incoming.Hold(number) : subscribers?.Answer(question) ?? default;
                lock (_sending)
                {
                    PubSubQuestions.Enqueue(from, PublicationKind.Answer, number, answer);
                }

                break;
            case PublicationKind.Answer:
                var bytes = incoming.JoinParts(publication.Message);
                lock (_sending)
                {
                    _questions.Answer(from, number, bytes, _done);
                }

                break;
            case PublicationKind.Release when incoming.Held.Remove(number, out var batch):
                ReportBeforeMessage();
                batch.Release.TrySetResult(null);
                break;
            case PublicationKind.Late when incoming.Held.Remove(number, out var batch):
                batch.Release.TrySetResult(TooLateFor(from));
                _hasMissed = true;
                break;
        }
    }

    /// <summary>No release can come any more, so nobody knows whether the held messages were in time.</summary>
    private void Forget(IPublicationStream stream)
    {
        if (_incoming.Remove(stream, out var incoming))
        {
            incoming.GiveUp($"the connection to node {stream.Remote.Node} ended while messages were under way");
            _hasMissed = true;
        }
    }

    private static string TooLateFor(IPublicationStream stream) => $"this node answered node {stream.Remote.Node} too late";

    private IncomingPublications IncomingOf(IPublicationStream stream) =>
        _incoming.TryGetValue(stream, out var known) ? known : _incoming[stream] = new IncomingPublications();

    /// <summary>A publication, the end of a stream (<c>Publication</c> is null), or a report of a loss (<c>From</c> is null).</summary>
    private readonly record struct Arrival(
        IPublicationStream? From, Publication? Publication, string? Missing = null, TimeSpan Age = default);
}
