using Flotilla.Machines.Sockets;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Network;

/// <summary>
/// Tracks the scatter-gather requests of pub/sub, called questions. A question goes to the other nodes, for example to deliver a
/// <c>PUBLISH</c> and count its receivers, and is complete when each of them has answered or has been given up. Not thread-safe.
/// <para>This class decides when to give up on a node. The order of messages does not depend on that moment
/// (<see cref="PubSubBroadcast"/>). Methods with a parameter <c>done</c> add the questions that they complete to that list.</para>
/// </summary>
internal sealed class PubSubQuestions
{
    /// <summary>
    /// The interval of <see cref="Check"/>. Timeouts count checks, so that a pause of this process is not blamed on a peer.
    /// </summary>
    public const double CheckMs = 50;

    /// <summary>The number of checks without an answer after which a node is given up, if nothing else arrives from it either.</summary>
    public const int ChecksOfSilent = 15;

    /// <summary>The number of checks after which even an overloaded node is given up. Client libraries time out after about 3 s.</summary>
    public const int ChecksOfBusy = 30;

    /// <summary>How long a silent node is waited for.</summary>
    public const double SilenceMs = ChecksOfSilent * CheckMs;

    private const int PartBytes = 1 << 20;

    private readonly Dictionary<IPublicationStream, Respondent> _respondents = [];
    private ulong _lastNumber;

    /// <summary>Whether a question waits.</summary>
    public bool Any => _respondents.Values.Any(static respondent => respondent.Open.Count > 0);

    /// <summary>Adds a question or an answer to a stream's queue, in parts that leave room in each frame for other messages.</summary>
    public static void Enqueue(IPublicationStream to, PublicationKind kind, ulong number, ReadOnlyMemory<byte> bytes)
    {
        for (; bytes.Length > PartBytes; bytes = bytes[PartBytes..])
        {
            to.Enqueue(new Publication(number, PublicationKind.Part, default, bytes[..PartBytes]));
        }

        to.Enqueue(new Publication(number, kind, default, bytes));
    }

    /// <summary>The node was too late, and has not answered its last question yet. It gets no new one until then.</summary>
    public bool IsBehind(IPublicationStream stream) => _respondents.TryGetValue(stream, out var known) && known.IsBehind;

    /// <summary>Creates a question, without sending it to any node yet.</summary>
    public Question Begin(bool holdsMessages) => new(++_lastNumber, holdsMessages);

    /// <summary>Sends a question to a node, which must not be behind (<c>IsBehind</c>).</summary>
    public void Request(IPublicationStream stream, Question question, ReadOnlyMemory<byte> bytes)
    {
        if (!_respondents.TryGetValue(stream, out var respondent))
        {
            respondent = new Respondent();
            _respondents.Add(stream, respondent);
        }

        respondent.Open.Add(question.Number, question);
        respondent.LastRequested = question.Number;
        question.Unanswered++;
        Enqueue(stream, PublicationKind.Question, question.Number, bytes);
    }

    /// <summary>An answer has arrived. Adds its question to <paramref name="done"/> if it was the last one.</summary>
    public void Answer(IPublicationStream from, ulong number, ReadOnlyMemory<byte> bytes, List<Question> done)
    {
        if (!_respondents.TryGetValue(from, out var respondent))
        {
            return;
        }

        respondent.Checks = 0;
        if (number == respondent.LastRequested)
        {
            respondent.IsBehind = false;
        }

        if (respondent.Open.Remove(number, out var question))
        {
            if (!bytes.IsEmpty)
            {
                question.Answers.Add((from, bytes));
            }

            CountDown(question, done);
        }
    }

    /// <summary>Stops waiting for nodes that do not answer.</summary>
    public void Check(List<Question> done)
    {
        foreach (var (stream, respondent) in _respondents)
        {
            respondent.Checks = respondent.Open.Count == 0 ? 0 : respondent.Checks + 1;
            var isOverdue = respondent.Checks >= ChecksOfBusy || (respondent.Checks >= ChecksOfSilent && stream.IsSilent(SilenceMs));
            if (isOverdue)
            {
                GiveUp(stream, respondent, done);
            }
        }
    }

    /// <summary>Stops waiting for a node whose stream has ended, and forgets the node.</summary>
    public void Part(IPublicationStream stream, List<Question> done)
    {
        if (_respondents.Remove(stream, out var respondent))
        {
            GiveUp(stream, respondent, done);
        }
    }

    /// <summary>Stops waiting for all nodes.</summary>
    public void End(List<Question> done)
    {
        foreach (var (stream, respondent) in _respondents)
        {
            GiveUp(stream, respondent, done);
        }
    }

    private static void GiveUp(IPublicationStream stream, Respondent respondent, List<Question> done)
    {
        foreach (var question in respondent.Open.Values)
        {
            stream.Enqueue(new Publication(question.Number, PublicationKind.Late));
            CountDown(question, done);
        }

        respondent.Open.Clear();
        respondent.IsBehind = true;
    }

    private static void CountDown(Question question, List<Question> done)
    {
        if (--question.Unanswered == 0)
        {
            done.Add(question);
        }
    }

    private sealed class Respondent
    {
        public Dictionary<ulong, Question> Open { get; } = [];

        public ulong LastRequested { get; set; }

        /// <summary>The number of checks since the node's last answer, while questions were open.</summary>
        public int Checks { get; set; }

        public bool IsBehind { get; set; }
    }
}

/// <summary>A question to all nodes. Completes when none is waited for any more.</summary>
internal sealed class Question(ulong number, bool holdsMessages) : Completion<bool>
{
    /// <summary>The question's number, unique in this process.</summary>
    public ulong Number => number;

    /// <summary>Releases the question's held messages to the local subscribers; null if it holds no messages.</summary>
    public TaskCompletionSource<string?>? Release { get; } =
        holdsMessages ? new(TaskCreationOptions.RunContinuationsAsynchronously) : null;

    /// <summary>The answers that came in time, without the empty ones.</summary>
    public List<(IPublicationStream From, ReadOnlyMemory<byte> Bytes)> Answers { get; } = [];

    /// <summary>How many nodes are waited for.</summary>
    public int Unanswered { get; set; }
}
