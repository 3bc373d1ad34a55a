using Flotilla.Topology;

namespace Flotilla.Calls.Sessions;

/// <summary>
/// Divides the write sessions of this process by shard into several independent <see cref="SessionBook"/>s. The host may step the calls
/// of different books at the same time.
/// <para>A write stays with the book of the shard that owned its key when it began. If its slot moves, that book opens a session of its own
/// at the new shard. Apart from such moves, a shard has the same sessions as with a single book.</para>
/// </summary>
public sealed class SessionBooks
{
    private readonly SessionBook[] _books;

    /// <summary>Creates books without sessions.</summary>
    /// <param name="count">The number of books.</param>
    /// <param name="targets">Chooses where attempts are sent.</param>
    /// <param name="openingMs">The timeout for opening a session.</param>
    /// <param name="seed">Seeds the first sequence number of each session.</param>
    public SessionBooks(int count, ITargets targets, double openingMs, ulong seed)
    {
        Targets = targets;
        _books = new SessionBook[count];
        for (var number = 0; number < count; number++)
        {
            _books[number] = new SessionBook(targets, openingMs, seed + (ulong)number) { Number = number };
        }
    }

    /// <summary>Chooses where attempts are sent.</summary>
    public ITargets Targets { get; }

    /// <summary>The books, ordered by their <see cref="SessionBook.Number"/>.</summary>
    public IReadOnlyList<SessionBook> All => _books;

    /// <summary>The book for new writes to a shard. Pass <c>default</c> if the shard is not known.</summary>
    public SessionBook Of(ShardId shard) => _books[shard.Value % _books.Length];
}
