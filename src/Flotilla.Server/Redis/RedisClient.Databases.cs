using Flotilla.Shards.Redis;

namespace Flotilla.Server.Redis;

/// <content>Which database the client's commands are about.</content>
internal sealed partial class RedisClient
{
    /// <summary>Its database; null for the sharded key space.</summary>
    public RedisDatabase? Database { get; set; }
}
