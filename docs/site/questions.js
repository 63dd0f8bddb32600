// Lets the search take whole questions, and options such as --like-kafka.
//
// The theme searches for each word as the beginning of a word, so that "I" finds "Install", and it
// takes a leading "-" for "without". It has no setting for either, so the query is changed on its
// way to the worker that searches.
{
  const QUERY = 2; // the theme's SearchMessageType.QUERY
  const FILLERS = new Set(
    `a an and are as at be by can do does for from how i if in is it me my not of on or should that
    the this to use what when where which why with work works`.split(/\s+/),
  );
  const post = Worker.prototype.postMessage;
  Worker.prototype.postMessage = function (message, ...rest) {
    if (message?.type === QUERY && typeof message.data === "string") {
      const words = message.data.replace(/(^|\s)-+|\?/g, " ").trim().split(/\s+/);
      const kept = words.filter((word) => !FILLERS.has(word.toLowerCase()));
      message = { ...message, data: (kept.length ? kept : words).join(" ") };
    }
    return post.call(this, message, ...rest);
  };
}
