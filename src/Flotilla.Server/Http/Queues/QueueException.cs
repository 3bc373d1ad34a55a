using Flotilla.Node;
using Flotilla.Shards.Requests;

namespace Flotilla.Server.Http.Queues;

/// <summary>Ends a request under <c>/queues</c>, because one of its reads or writes has failed.</summary>
/// <param name="answer">The failure, which the client receives.</param>
internal sealed class QueueException(Answer answer) : Exception(answer.Detail)
{
    /// <summary>Creates a failure that no shard has reported.</summary>
    public QueueException(ResultCode code, string detail)
        : this(new Answer(CommandResult.Of(code), default, default, null, detail))
    {
    }

    /// <summary>The failure, which the client receives.</summary>
    public Answer Answer => answer;
}
