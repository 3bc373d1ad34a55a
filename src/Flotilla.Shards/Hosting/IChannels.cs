using Flotilla.Raft;
using Flotilla.Redis.Notifications;

namespace Flotilla.Shards.Hosting;

/// <summary>The cluster's Redis pub/sub, as replicas need it. The replicas of a node share an instance, so it must not block.</summary>
public interface IChannels
{
    /// <summary>The present setting for keyspace notifications.</summary>
    KeyEventKinds Notified { get; }

    /// <summary>Asks all nodes how many subscribers a message on a channel would reach, for <c>PUBLISH</c> in a script.</summary>
    /// <param name="channel">The channel.</param>
    /// <param name="report">Gets the count once, on any thread.</param>
    void Count(ReadOnlyMemory<byte> channel, Action<int> report);

    /// <summary>Publishes the events of an applied entry, behind those of earlier ones.</summary>
    void Notify(IReadOnlyList<KeyEvent> events);

    /// <summary>Publishes a message of a script or transaction, behind the earlier ones of its shard.</summary>
    void Publish(LoggedMessage message);

    /// <summary>Keeps a message that another replica should publish, in case this one becomes the leader before it has.</summary>
    void Keep(LoggedMessage message);

    /// <summary>Removes and returns the recent messages of a shard that were given to <see cref="Keep"/>, and may be unpublished.</summary>
    IReadOnlyList<LoggedMessage> TakeKept(GroupId group);

    /// <summary>Whether messages of a shard that were given to <see cref="Publish"/> have not reached all nodes yet.</summary>
    bool IsPublishing(GroupId group);

    /// <summary>Whether one of a shard's messages that are still under way has this <see cref="LoggedMessage.ResultVersion"/>.</summary>
    bool IsPublishing(GroupId group, Data.Version resultVersion);

    /// <summary>Runs an action, on any thread, once no later message can overtake those that a shard has published so far.</summary>
    void WhenPublished(GroupId group, Action action);
}
